"""``refjs serve`` with the profile of the release in the first argument. The other arguments go to the server."""

import sys

from refjs.core.types import release_behaviour

if __name__ == "__main__":
    # This must precede the server's imports.
    vars(release_behaviour)["DEFAULT"] = vars(release_behaviour)["UNIMITATED"] = release_behaviour.profile(sys.argv[1])
    from refjs.cli.main import main

    sys.exit(main(["serve", *sys.argv[2:]]))
