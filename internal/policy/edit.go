package policy

// Edit names the keys of a policy whose limits may have changed. It includes the policy's anonymous part.
type Edit struct {
	Policy string
	Keys   []string // nil stands for all keys
}
