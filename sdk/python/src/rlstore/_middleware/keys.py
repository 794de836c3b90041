"""Derives the same keys as the Go middleware, so that services in both languages share buckets."""

import hashlib
import re
from collections.abc import Iterable
from ipaddress import IPv4Address, IPv6Address, IPv6Network, ip_address, ip_network

# As in Go's clientip.IsPrivate. `is_private` would also match documentation ranges and other reserved networks.
_PRIVATE = list(map(ip_network, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7")))
_ISTIO_SIDECAR = IPv6Address("::6")  # over IPv4, it connects from 127.0.0.6, which is a loopback address
_UWSGI_UNIX_PEER = "0.0.0.0"  # the address that uWSGI reports on a Unix socket
_SCHEME = re.compile(rb"\A(bearer|basic)[ \t]+", re.IGNORECASE)


def hashed(secret: str | bytes | None) -> str:
    """Derive a key from a secret, such as an API key, so that the secret is never sent to the cluster.

    The key is 32 hex digits of the secret's SHA-256 hash, or "" if the secret is empty. All spellings of a leading
    "Bearer " or "Basic " give the same key, because servers accept them all.
    """
    if not secret:
        return ""
    if isinstance(secret, str):
        secret = secret.encode(errors="surrogatepass")
    normalized = _SCHEME.sub(lambda scheme: scheme[1].title() + b" ", secret)
    return hashlib.sha256(normalized).hexdigest()[:32]


def address_key(address: str | None) -> str:
    """Return the key for an IP address, or "" if it isn't one.

    For IPv6, the key is the /64 network, because a caller usually owns all addresses in it.
    """
    ip = _parse(address or "")
    if isinstance(ip, IPv6Address):
        return str(IPv6Network((int(ip), 64), strict=False))
    return str(ip or "")


def client_address(peer: str | None, forwarded_for: str | None, trusted: Iterable[str] = ()) -> str | None:
    """Return the `address_key` of a caller who may be behind proxies, or None if the request has no address.

    It reads the header from right to left and stops at the first address that is not a trusted proxy, because callers
    can forge the rest. If there is no such address, it uses the last proxy address that it read.

    Args:
        peer: REMOTE_ADDR. If it isn't an IP address, as on a Unix socket, the peer counts as a trusted proxy.
        forwarded_for: The X-Forwarded-For header, or None.
        trusted: The networks of your proxies, such as ["10.0.0.0/8"]. They must not include callers.
    """
    proxies = [ip_network(each, strict=False) for each in ([trusted] if isinstance(trusted, str) else trusted)]
    address = "" if peer is None or peer == _UWSGI_UNIX_PEER else peer
    for hop in map(str.strip, reversed((forwarded_for or "").split(","))):
        ip = _parse(address)
        is_proxy = ip is None or any(ip in network for network in proxies)
        if not is_proxy or _parse(hop) is None:
            break
        address = hop
    return address_key(address or peer) or None


def is_untrusted_proxy(peer: str, forwarded_for: str) -> bool:
    """Return whether the peer is a private or loopback address that has forwarded a request for another address."""
    ip = _parse(peer) if forwarded_for else None
    if ip is None:
        return False
    is_local = ip.is_loopback or ip.is_link_local or ip == _ISTIO_SIDECAR
    is_internal = is_local or any(ip in network for network in _PRIVATE)
    return is_internal and all(_parse(hop.strip()) != ip for hop in forwarded_for.split(","))


def _parse(host: str) -> IPv4Address | IPv6Address | None:
    """The address may have brackets, a port and a zone."""
    if host.startswith("["):
        host = host[1:].partition("]")[0]
    elif host.count(":") == 1:
        host = host.partition(":")[0]
    try:
        ip = ip_address(host)
    except ValueError:
        return None
    return (ip.ipv4_mapped or ip) if isinstance(ip, IPv6Address) else ip
