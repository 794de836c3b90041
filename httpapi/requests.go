package httpapi

import (
	"encoding/json"
)

// These types have the same fields as those in package api, but with pointers or raw JSON where a
// missing field differs from a zero value.

type keyRequest struct {
	Policy    *string         `json:"policy"`
	Limits    json.RawMessage `json:"limits"`
	Key       *string         `json:"key"`
	Anonymous bool            `json:"anonymous"`
}

type costRequest struct {
	keyRequest
	Cost      *int64           `json:"cost"`
	Costs     map[string]int64 `json:"costs"`
	RequestID *string          `json:"request_id"`
}

type takeRequest struct {
	costRequest
	MaxWaitMS int64 `json:"max_wait_ms"`
	Overdraw  bool  `json:"overdraw"`
}

type batchRequest struct {
	Atomic   bool          `json:"atomic"`
	Requests []takeRequest `json:"requests"`
}

type permitRequest struct {
	costRequest
	TTL *string `json:"ttl"`
}

type reservationRequest struct {
	permitRequest
	OnExpiry *string `json:"on_expiry"`
}

// valueOr returns an optional field, or fallback if it is missing.
func valueOr[T any](field *T, fallback T) T {
	if field == nil {
		return fallback
	}
	return *field
}
