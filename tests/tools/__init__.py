"""Maintenance programs for the repository, which ``make`` runs."""
