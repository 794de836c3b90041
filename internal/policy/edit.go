package policy

// Edit names the keys of a policy whose limits may have changed. It includes the policy's anonymous part.
type Edit struct {
	Policy string
	Keys   []string // nil stands for all keys
}

// Change is what the catalog says from some moment on.
type Change struct {
	At       int64 // time of day, in nanoseconds since 1970
	LimitsOf func(name string) (*Set, bool)
	Edits    []Edit // since the change before; nil if anything may differ
}
