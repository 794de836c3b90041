package api

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"
)

// Code identifies a kind of problem.
type Code string

// All problem codes. [Codes] has details about each.
const (
	InvalidRequest       Code = "invalid-request"
	Unauthorized         Code = "unauthorized"
	Forbidden            Code = "forbidden"
	UnknownPolicy        Code = "unknown-policy"
	NotFound             Code = "not-found"
	MethodNotAllowed     Code = "method-not-allowed"
	RevisionConflict     Code = "revision-conflict"
	PayloadTooLarge      Code = "payload-too-large"
	UnsupportedMediaType Code = "unsupported-media-type"
	InvalidPolicy        Code = "invalid-policy"
	CostExceedsBurst     Code = "cost-exceeds-burst"
	CrossShard           Code = "cross-shard"
	RequestIDReused      Code = "request-id-reused"
	TooManyRequests      Code = "too-many-requests"
	QuotaExceeded        Code = "quota-exceeded"
	NotLeader            Code = "not-leader"
	NoLeader             Code = "no-leader"
	Overloaded           Code = "overloaded"
	Draining             Code = "draining"
	DiskFull             Code = "disk-full"
	OutcomeUnknown       Code = "outcome-unknown"
	Internal             Code = "internal"
	SessionStale         Code = "session-stale"
	Conflict             Code = "conflict"
	AlreadySettled       Code = "already-settled"
	PermitRequired       Code = "permit-required"
	NeedsForce           Code = "needs-force"
	KeyRequired          Code = "key-required"
)

// Outcome says whether a failed request took effect.
type Outcome string

const (
	// NotApplied means that nothing has changed or will change.
	NotApplied Outcome = "not_applied"
	// Unknown means that the change may have happened, or may still happen.
	Unknown Outcome = "unknown"
)

// CodeInfo describes a problem code.
type CodeInfo struct {
	Number    uint8 // in binary replies; never reused
	Code      Code
	Status    int
	Title     string
	Retryable bool // the same request may succeed later
	Outcome   Outcome
}

// Codes lists all problem codes.
var Codes = []CodeInfo{
	{1, InvalidRequest, http.StatusBadRequest, "Invalid request", false, NotApplied},
	{2, Unauthorized, http.StatusUnauthorized, "Missing or invalid credentials", false, NotApplied},
	{3, Forbidden, http.StatusForbidden, "These credentials do not allow this", false, NotApplied},
	{4, UnknownPolicy, http.StatusNotFound, "Unknown policy", false, NotApplied},
	{5, NotFound, http.StatusNotFound, "Not found", false, NotApplied},
	{6, MethodNotAllowed, http.StatusMethodNotAllowed, "Method not allowed", false, NotApplied},
	{7, RevisionConflict, http.StatusPreconditionFailed, "The revision does not match", false, NotApplied},
	{8, PayloadTooLarge, http.StatusRequestEntityTooLarge, "The request body is too large", false, NotApplied},
	{9, UnsupportedMediaType, http.StatusUnsupportedMediaType, "Unsupported content type", false, NotApplied},
	{10, InvalidPolicy, http.StatusUnprocessableEntity, "Invalid policy", false, NotApplied},
	{11, CostExceedsBurst, http.StatusUnprocessableEntity,
		"The cost exceeds the burst, so it can never be allowed", false, NotApplied},
	{12, CrossShard, http.StatusUnprocessableEntity,
		"All keys of an atomic batch must be in one shard", false, NotApplied},
	{13, RequestIDReused, http.StatusUnprocessableEntity,
		"The request id was already used for a different request", false, NotApplied},
	{14, TooManyRequests, http.StatusTooManyRequests, "Too many requests", true, NotApplied},
	{15, QuotaExceeded, http.StatusTooManyRequests, "Quota exceeded", true, NotApplied},
	{16, NotLeader, http.StatusMisdirectedRequest, "This node does not lead the shard", true, NotApplied},
	{17, NoLeader, http.StatusServiceUnavailable, "The shard has no leader", true, NotApplied},
	{18, Overloaded, http.StatusServiceUnavailable, "The node is overloaded", true, NotApplied},
	{19, Draining, http.StatusServiceUnavailable, "The node is shutting down", true, NotApplied},
	{20, OutcomeUnknown, http.StatusGatewayTimeout, "The request may or may not have been applied", true, Unknown},
	{21, Internal, http.StatusInternalServerError, "Internal error", false, Unknown},
	{22, SessionStale, http.StatusUnprocessableEntity,
		"The session has already acknowledged this batch", false, NotApplied},
	{23, Conflict, http.StatusConflict, "The cluster's current state does not allow this", false, NotApplied},
	{24, AlreadySettled, http.StatusConflict, "The reservation or permit has already ended", false, NotApplied},
	{25, PermitRequired, http.StatusUnprocessableEntity,
		"This policy limits concurrency; use POST /v1/permits", false, NotApplied},
	{26, DiskFull, http.StatusServiceUnavailable, "The disk is almost full", true, NotApplied},
	{27, NeedsForce, http.StatusConflict, "The change would probably do harm, so it needs force", false, NotApplied},
	{28, KeyRequired, http.StatusBadRequest, "This policy bills its keys, so a request needs one", false, NotApplied},
}

var (
	codeByName   = map[Code]CodeInfo{}
	codeByNumber [256]CodeInfo
)

func init() {
	for _, c := range Codes {
		codeByName[c.Code] = c
		codeByNumber[c.Number] = c
	}
}

// Info returns the details of c. An unknown code, which a newer server may send, is treated like [Internal].
func (c Code) Info() CodeInfo {
	if i, ok := codeByName[c]; ok {
		return i
	}
	i := codeByName[Internal]
	i.Code = c
	return i
}

// CodeNumber returns the code with this number in binary replies, or [Internal] if there is none.
func CodeNumber(n uint8) Code {
	if c := codeByNumber[n].Code; c != "" {
		return c
	}
	return Internal
}

// Problem is an error, and also the RFC 9457 problem document that the server sends for it.
type Problem struct {
	Type      string  `json:"type"`
	Title     string  `json:"title"`
	Status    int     `json:"status"`
	Detail    string  `json:"detail,omitempty"`
	Instance  string  `json:"instance,omitempty"`
	Code      Code    `json:"code"`
	Retryable bool    `json:"retryable"`
	Outcome   Outcome `json:"outcome"`
	RequestID string  `json:"request_id,omitempty"`
	TraceID   string  `json:"trace_id,omitempty"`

	// For no-leader: why the node couldn't apply on_unavailable itself, which leaves that to the client.
	Undecided string `json:"undecided,omitempty"`

	// For invalid-policy: all errors in the document.
	Errors []FieldError `json:"errors,omitempty"`

	// For not-leader: where to send the request instead. Leader is the base URL of the shard's
	// leader, or empty if it is unknown. Shard 0 is the catalog.
	Leader         string  `json:"leader,omitempty"`
	Shard          *uint32 `json:"shard,omitempty"`
	SlotMapVersion uint64  `json:"slot_map_version,omitempty"`

	// Policies holds the encoded policies of a binary batch that was misrouted, or whose shard is unavailable.
	// The Go client needs them to find the shard and to follow on_unavailable.
	Policies []byte `json:"policies,omitempty"`

	// RetryAfter is the Retry-After header, which is in whole seconds, rounded up. 0 means that
	// there is none.
	RetryAfter time.Duration `json:"-"`
}

// Values of [Problem.Undecided].
const (
	UndecidedLacksPolicies = "lacks-policies"
	UndecidedAwaitsRestore = "awaits-restore" // a retry won't help before a restore
)

// undecided goes by the detail, because the binary form of a problem has nothing else, and must not change.
func undecided(c Code, detail string) string {
	switch {
	case c != NoLeader || !strings.Contains(detail, LacksPolicies):
		return ""
	case strings.Contains(detail, AwaitsRestore):
		return UndecidedAwaitsRestore
	}
	return UndecidedLacksPolicies
}

// LacksPolicies begins the detail of a [NoLeader] problem from a node that also can't apply on_unavailable, for example
// during startup. [Problem.Undecided] is derived from this text, so it must not change.
const LacksPolicies = "this node does not have all the policies"

// FieldError is one error in a document.
type FieldError struct {
	Line    int    `json:"line"` // from 1; 0 if unknown
	Path    string `json:"path"` // such as limits[0].rate
	Message string `json:"message"`
}

// ProblemType is the prefix of the URNs in [Problem.Type].
const ProblemType = "urn:rlstore:problem:"

// NewProblem returns a problem with this code and a formatted detail.
func NewProblem(c Code, format string, args ...any) *Problem {
	i, detail := c.Info(), fmt.Sprintf(format, args...)
	return &Problem{
		Type: ProblemType + string(c), Title: i.Title, Status: i.Status,
		Detail: detail, Undecided: undecided(c, detail),
		Code: c, Retryable: i.Retryable, Outcome: i.Outcome,
	}
}

// Refuse returns a [NeedsForce] problem. The text says what would be lost, and how to get the likely intent.
func Refuse(format string, args ...any) *Problem {
	return NewProblem(NeedsForce, "%s. To make the change as written, use force "+
		"(--force, or ?force=true)", fmt.Sprintf(format, args...))
}

// Error returns the code and the detail, or the title if there is no detail.
func (p *Problem) Error() string {
	if p.Detail == "" {
		return string(p.Code) + ": " + p.Title
	}
	return string(p.Code) + ": " + p.Detail
}

// Is makes errors.Is compare problems by their code.
func (p *Problem) Is(target error) bool {
	t, ok := target.(*Problem)
	return ok && t.Code == p.Code
}

// AsProblem returns the problem that err wraps, or an [Internal] problem with err as its detail.
func AsProblem(err error) *Problem {
	var p *Problem
	if errors.As(err, &p) {
		return p
	}
	return NewProblem(Internal, "%v", err)
}
