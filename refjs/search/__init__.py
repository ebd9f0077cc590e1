"""What every search for failures shares."""
