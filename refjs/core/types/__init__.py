"""The basic types that all packages share: units, identifiers, configurations and release profiles."""
