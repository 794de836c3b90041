//go:build check

package proxies

import "github.com/rlstore/rlstore/cluster-test/abuse"

type (
	user     = abuse.Visitor
	request  = abuse.Request
	response = abuse.Response
)

func newUser(p *proxy) user { return abuse.NewVisitor(p.addr) }
