"""The ``refjs sim`` command: the ``command`` module defines the subcommands, and the other modules implement them."""
