"""Calls that wait for tokens or permits."""
