"""The JetStream API, which is served on ``$JS.API.>``."""
