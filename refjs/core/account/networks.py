"""IP address checks that restrict the networks from which a user may connect (PRO-AUT-004)."""

from ipaddress import ip_address, ip_network


def is_valid_cidr(text: str) -> bool:
    """Return whether ``text`` is a network in CIDR notation, including the prefix length."""
    try:
        ip_network(text, strict=False)
    except ValueError:
        return False
    return "/" in text


def is_in_networks(host: str, networks: tuple[str, ...]) -> bool:
    """Return whether ``host`` is an IP address in one of ``networks``, which must all be valid."""
    try:
        address = ip_address(host)
    except ValueError:
        return False
    return any(address in ip_network(network, strict=False) for network in networks)
