"""The parser of configuration files (docs/spec/config-cli, section 2), and the options of a server."""
