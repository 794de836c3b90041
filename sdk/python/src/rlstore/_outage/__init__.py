"""What a client decides without the store."""
