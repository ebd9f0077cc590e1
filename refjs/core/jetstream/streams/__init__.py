"""The code that runs on a stream's leader to serve clients."""
