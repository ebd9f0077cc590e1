"""Plants secrets in configurations, flags and reloads, and searches every output of the server for them."""
