"""Starts ``make search``, and keeps an interrupt or an error from looking like a failed trace."""

import sys

from refjs.support.exit_codes import Exit
from tests.search.errors import describe_error


def main() -> Exit:
    """Run the command, and return its exit code."""
    try:
        from tests.search.command import run_command  # noqa: PLC0415 (the import is slow, and it can fail)

        return run_command()
    except KeyboardInterrupt:
        print("The search was interrupted.", file=sys.stderr)
        return Exit.INTERRUPTED
    except Exception as error:  # noqa: BLE001 (Python would exit with 1, which means that a trace failed)
        print(f"The search could not run: {describe_error(error)}", file=sys.stderr)
        return Exit.INTERNAL_ERROR


if __name__ == "__main__":
    sys.exit(main())
