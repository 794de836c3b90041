"""Decisions that a client makes without the cluster: outage fallbacks and cached denials."""
