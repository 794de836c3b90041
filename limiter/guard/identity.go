package guard

import (
	"errors"
	"net"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/security/access"
	"github.com/rlstore/rlstore/internal/util/clientip"
)

// Identity describes who sent a request. Check its permissions only after the guard has admitted it.
type Identity struct {
	Address    string                // IP address
	Token      *api.Token            // nil if there is no valid token
	Credential catalogfsm.Credential // the token for the catalog's log, valid or not

	secret      string
	network     string     // see [clientip.Key]
	permissions *api.Token // Token, or rootToken while auth is off
	provisional bool       // admitted because auth seemed to be off, before the catalog was usable

	role         api.Role // the role that the request needs
	scope        access.Scope
	rejectReason string // why auth rejects the request, or would if it were on
	guard        *Guard
}

func (g *Guard) newIdentity(remoteAddr string, role api.Role, scope access.Scope) Identity {
	address := stripPort(remoteAddr)
	return Identity{
		Address: address, network: clientip.Key(clientip.Parse(address)), permissions: rootToken,
		role: role, scope: scope, guard: g,
	}
}

func stripPort(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return address
}

// Caller returns the caller's name for its shares and /v1/top.
func (id *Identity) Caller() api.Caller {
	if id.Token != nil {
		return api.Caller{Token: id.Token.Name}
	}
	return api.Caller{Address: id.network}
}

// RemoteAddress returns the caller's IP address, for the audit log.
func (id *Identity) RemoteAddress() string { return id.Address }

// HasRole reports whether the caller has a role, or one that includes it.
func (id *Identity) HasRole(role api.Role) bool { return access.HasRole(id.permissions, role) }

// AdmitRole returns a problem if the caller lacks a role. For the write role, it is [Identity.Confirm].
func (id *Identity) AdmitRole(role api.Role) *api.Problem {
	if err := id.Recheck(); err != nil {
		return api.AsProblem(err)
	}
	if role != api.RoleWrite {
		if id.rejectReason == "" && id.Token != nil && !access.HasRole(id.Token, role) { // after [Guard.AdmitBatch]
			rejected := *id
			rejected.role, rejected.rejectReason = role, "role "+string(id.Token.Role)
			id.guard.rejections.add(&rejected)
		}
		return access.CheckRole(id.permissions, role, access.Namespaced)
	}
	if err := id.Confirm(role); err != nil {
		return api.AsProblem(err)
	}
	return nil
}

// Recheck fails if the caller was admitted before the catalog was usable, and the catalog now says otherwise: auth may
// have been enabled while the node was down. Call it once the catalog is usable. [Identity.AdmitRole] includes it.
func (id *Identity) Recheck() error {
	if !id.provisional {
		return nil
	}
	again := id.guard.newIdentity(id.Address, id.role, id.scope)
	err := id.guard.checkToken(&again, id.secret)
	// A token that has become known has other permissions, sessions and request ids than the caller's address.
	if again.provisional || again.Caller().Token != id.Caller().Token {
		return errCatchingUp
	}
	return err
}

// Confirm checks the caller's token again, with an up-to-date catalog. The token may have been revoked since, or
// unknown to this node. Call it before a backup, and before any change outside the catalog, which checks its own.
// The root token is not in the catalog, so it also works while that has no leader.
func (id *Identity) Confirm(role api.Role) error {
	g := id.guard
	_, stale := g.catalog.FreshCatalog()
	if errors.Is(stale, catalogfsm.ErrRemoved) {
		return stale
	}
	if stale != nil && !id.Credential.Root {
		return errUnconfirmed
	}
	again := g.newIdentity(id.Address, role, id.scope)
	err := g.checkToken(&again, id.secret)
	if role != id.role { // otherwise, it has been counted
		g.rejections.add(&again)
	}
	return err
}

// Namespaces returns the namespaces that the caller is limited to, if any.
func (id *Identity) Namespaces() []string { return id.permissions.Namespaces }

// SeesAll reports whether the caller may see all policies, and the state of the cluster.
func (id *Identity) SeesAll() bool { return len(id.permissions.Namespaces) == 0 }

// Sees reports whether the caller may see a policy.
func (id *Identity) Sees(policy string) bool { return access.Sees(id.permissions, policy) }

// AdmitPolicy returns a problem if the caller isn't allowed to use a policy. Like [Guard.Admit], it counts the
// request.
func (id *Identity) AdmitPolicy(name string) error {
	if id.Token != nil && id.rejectReason == "" && !access.Sees(id.Token, name) {
		id.rejectReason = "outside its namespaces"
		id.guard.rejections.add(id)
	}
	if denied := access.CheckPolicy(id.permissions, name); denied != nil {
		return denied
	}
	return nil
}
