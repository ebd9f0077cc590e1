"""One replica of a stream and its consumers: the state machine, its log and its files."""
