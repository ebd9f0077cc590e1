"""``refjs serve`` with the profile of the release in the first argument. The other arguments go to the server."""

import sys

from refjs.core.types import profile

if __name__ == "__main__":
    # This must precede the server's imports.
    vars(profile)["DEFAULT"] = vars(profile)["UNIMITATED"] = profile.profile(sys.argv[1])
    from refjs.cli.main import main

    sys.exit(main(["serve", *sys.argv[2:]]))
