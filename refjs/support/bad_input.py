"""The base class for errors in user input, so that commands can report all such errors in the same way."""


class BadInputError(Exception):
    """The user's input is invalid. The error message is one sentence that explains why."""
