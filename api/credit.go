package api

import "time"

// Bounds of credits.
const (
	MaxGrantID    = 255 // bytes
	MaxLiveGrants = 100 // per key
)

// Grant is one addition to a key's credits. Amount is the sum of Remaining, Spent, Expired and Voided.
type Grant struct {
	Key       string     `json:"key"`
	ID        string     `json:"id"`
	Amount    int64      `json:"amount"`
	Remaining int64      `json:"remaining"`
	Spent     int64      `json:"spent"` // includes open reservations
	Expired   int64      `json:"expired"`
	Voided    int64      `json:"voided"`
	ExpiresAt *time.Time `json:"expires_at"` // nil means never
	Reason    string     `json:"reason"`
}

// CreditRequest is the body of POST /v1/credits.
type CreditRequest struct {
	Policy    string     `json:"policy"`
	Key       string     `json:"key"`
	ID        string     `json:"id"` // such as a payment ID; applied to a key only once
	Amount    int64      `json:"amount"`
	ExpiresAt *time.Time `json:"expires_at,omitempty"` // nil means never
	Reason    string     `json:"reason,omitempty"`
}

// VoidRequest is the body of POST /v1/credits/void.
type VoidRequest struct {
	Policy string `json:"policy"`
	Key    string `json:"key"`
	ID     string `json:"id"`
}

// CreditResponse is the response to a [CreditRequest] or a [VoidRequest].
type CreditResponse struct {
	Grant
	Balance   int64 `json:"balance"`   // the total remaining in all of the key's grants
	Duplicate bool  `json:"duplicate"` // the request was already applied, so nothing changed
}

// CreditList is the response to GET /v1/credits. Without a key, its numbers are sums over all keys.
type CreditList struct {
	Balance int64   `json:"balance"`
	Debt    int64   `json:"debt,omitempty"` // tokens that were served beyond the allowance and the credits
	Grants  []Grant `json:"grants"`         // grouped by key, oldest first
}

// CheckGrantID returns an [InvalidRequest] problem if the id of a grant is invalid.
func CheckGrantID(id string) error {
	if id == "" || len(id) > MaxGrantID {
		return NewProblem(InvalidRequest, "id has %d bytes; use 1 to %d, such as the id of the payment", len(id), MaxGrantID)
	}
	return checkText("id", id)
}
