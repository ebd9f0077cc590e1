"""What checks the specification in ``models/promela``: SPIN, its scopes and mutants, and the report on them."""
