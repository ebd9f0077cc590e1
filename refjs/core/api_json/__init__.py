"""JSON decoding and encoding for the requests and responses on ``$JS.API.>``."""
