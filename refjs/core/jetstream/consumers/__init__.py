"""The leader's side of consumers: message delivery, pull requests, acknowledgements and advisories."""
