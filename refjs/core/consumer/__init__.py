"""The replicated state machine of a consumer, and the queue of pull requests that wait for its messages."""
