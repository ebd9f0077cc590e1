"""``make search``, which gives new random traces to the three judges and saves what fails."""
