"""Creating and restoring stream backups."""
