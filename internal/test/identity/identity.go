// Package identity provides a caller identity for tests that call the limiter directly.
package identity

import "github.com/rlstore/rlstore/api"

// Admin is an identity that may do everything.
type Admin api.Caller

func (a Admin) Caller() api.Caller            { return api.Caller(a) }
func (Admin) AdmitRole(api.Role) *api.Problem { return nil }
func (Admin) AdmitPolicy(string) error        { return nil }
