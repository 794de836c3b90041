"""Keys that equal those of the Go middleware, so that services in both languages share buckets."""

import hashlib
import ipaddress


def hashed(secret: str | bytes | None) -> str:
    """Return a key that keeps `secret` out of the store: 32 hex digits of its SHA-256 hash, or "" if it is empty."""
    if not secret:
        return ""
    if isinstance(secret, str):
        secret = secret.encode(errors="surrogatepass")
    return hashlib.sha256(secret).hexdigest()[:32]


def address_key(address: str | None) -> str:
    """Return the key for an IP address, or "" if it isn't one.

    For IPv6, the key is the /64 network, because a caller usually owns all addresses in it.
    """
    host = address or ""
    if host.startswith("["):
        host = host[1:].partition("]")[0]
    elif host.count(":") == 1:
        host = host.partition(":")[0]
    try:
        ip = ipaddress.ip_address(host)
    except ValueError:
        return ""
    if isinstance(ip, ipaddress.IPv4Address):
        return str(ip)
    return str(ip.ipv4_mapped or ipaddress.IPv6Network((int(ip), 64), strict=False))
