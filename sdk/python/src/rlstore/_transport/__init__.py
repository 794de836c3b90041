"""Sends calls to a node and delivers the responses."""
