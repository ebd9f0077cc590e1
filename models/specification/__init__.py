"""Tools that check the Promela specification in ``models/promela`` with SPIN and report the results."""
