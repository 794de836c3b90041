package transport

// HasStream reports whether calls use a stream.
func (n *Node) HasStream() bool { return n.HasStream() }
