package api

// Values of enforcement, from most lenient to strictest.
const (
	EnforcementOff     = "off"     // allow every take and count nothing
	EnforcementShadow  = "shadow"  // count tokens, but allow every take
	EnforcementEnforce = "enforce" // deny takes that exceed a limit
)

// Enforcement is the cluster-wide enforcement. GET and PUT /v1/cluster/enforcement use it.
// It can relax policies, but not make them stricter.
type Enforcement struct {
	Enforcement string `json:"enforcement"`

	// The server sets these for the last change.
	Author   string `json:"author,omitempty"`
	Reason   string `json:"reason,omitempty"`
	At       string `json:"at,omitempty"`       // RFC 3339, by the clock of the node that received the request
	Revision uint64 `json:"revision,omitempty"` // of the catalog
}
