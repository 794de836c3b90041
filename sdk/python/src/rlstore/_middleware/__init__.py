"""Code shared by the framework adapters."""
