"""nats-server's command line. ``flags`` defines the flags, and ``process`` implements ``refjs serve``."""
