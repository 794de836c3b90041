"""Gets calls to a node, and their answers back."""
