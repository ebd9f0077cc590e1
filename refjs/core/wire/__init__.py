"""Sans-IO parsers and encoders for the NATS client and leaf node protocols."""
