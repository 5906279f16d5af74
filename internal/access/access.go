package access

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Right is a set of things that somebody may do.
type Right uint16

// The rights; see the package comment.
const (
	Add Right = 1 << iota
	Work
	Read
	Payloads
	Manage
	Operate
	Admin
)

// clusterWide are the rights that concern no queue.
const clusterWide = Operate | Admin

var rightNames = []string{"add", "work", "read", "payloads", "manage", "operate", "admin"}

// String lists the names of the rights, separated by commas.
func (r Right) String() string {
	var names []string
	for i, name := range rightNames {
		if r&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, ",")
}

// ParseRight returns the right of that name.
func ParseRight(name string) (Right, error) {
	if i := slices.Index(rightNames, name); i >= 0 {
		return 1 << i, nil
	}
	return 0, fmt.Errorf("%q is not a right; use %s", name, strings.Join(rightNames, ", "))
}

// Grant lets somebody do something.
type Grant struct {
	// Rights are what is allowed.
	Rights Right
	// Namespace limits the rights to the queues of one namespace; "*" stands for all.
	Namespace string
	// Queues limits them to queues with these names. A name that ends with "*" stands for all
	// that begin with the rest. An empty list stands for all queues.
	Queues []string
}

// Identity is somebody whom the server knows. It does not change.
type Identity struct {
	// Name is shown in logs and lists.
	Name   string
	Grants []Grant
	// Credential is what it has shown, and KeyID the ID of that if it is an API key.
	Credential Credential
	KeyID      string
	// Expires is when its certificate or token expires. For an API key it is zero; see Valid.
	Expires time.Time
	// Valid ends when the identity is revoked or expires; nil stands for never.
	Valid  context.Context
	revoke context.CancelFunc
}

// Credential is a kind of proof of identity.
type Credential string

// The kinds of credentials.
const (
	APIKey      Credential = "API key"
	Certificate Credential = "certificate"
	Token       Credential = "token"
)

// Everybody is the identity of those who have shown nothing while nothing is needed.
var Everybody = &Identity{Name: "", Grants: []Grant{{Rights: Admin}}}

// Has returns whether the identity has a right to the cluster.
func (id *Identity) Has(need Right) bool {
	for _, g := range id.Grants {
		if g.Rights&(need|Admin) != 0 {
			return true
		}
	}
	return false
}

// May returns whether the identity has a right to a queue.
func (id *Identity) May(need Right, namespace, queue string) bool {
	for i := range id.Grants {
		g := &id.Grants[i]
		if g.Rights&Admin != 0 || g.Rights&need != 0 && g.covers(namespace) && g.includes(queue) {
			return true
		}
	}
	return false
}

// MaySome returns whether the identity has a right to any queue of a namespace.
func (id *Identity) MaySome(need Right, namespace string) bool {
	for i := range id.Grants {
		g := &id.Grants[i]
		if g.Rights&Admin != 0 || g.Rights&need != 0 && g.covers(namespace) {
			return true
		}
	}
	return false
}

func (g *Grant) covers(namespace string) bool {
	return g.Namespace == "*" || g.Namespace == namespace
}

func (g *Grant) includes(queue string) bool {
	if len(g.Queues) == 0 {
		return true
	}
	for _, q := range g.Queues {
		if matches(q, queue) {
			return true
		}
	}
	return false
}

// Check returns an error that says what is wrong with the grant, or nil.
func (g *Grant) Check() error {
	switch {
	case g.Rights == 0:
		return fmt.Errorf("the grant has no rights; use some of %s", strings.Join(rightNames, ", "))
	case g.Rights&^clusterWide != 0 && g.Namespace == "":
		return fmt.Errorf("the grant has no namespace; use \"*\" for all")
	case len(g.Queues) > MaxPatterns:
		return fmt.Errorf("the grant has %d queues; the limit is %d", len(g.Queues), MaxPatterns)
	}
	for _, q := range g.Queues {
		if q == "" || strings.Contains(strings.TrimSuffix(q, "*"), "*") {
			return fmt.Errorf("%q is not a queue name or a prefix that ends in *", q)
		}
	}
	return nil
}

// Limits of what is kept for an identity.
const (
	MaxPatterns = 100
	MaxGrants   = 100
)

// Proto returns the rights as the API has them.
func (r Right) Proto() []v1.Right {
	var all []v1.Right
	for i := range rightNames {
		if r&(1<<i) != 0 {
			all = append(all, v1.Right(i+1))
		}
	}
	return all
}

// GrantOf returns the grant that a message describes. It leaves out rights of later versions.
func GrantOf(g *v1.Grant) Grant {
	out := Grant{Namespace: g.GetNamespace(), Queues: g.GetQueues()}
	for _, r := range g.GetRights() {
		if r > v1.Right_RIGHT_UNSPECIFIED && int(r) <= len(rightNames) {
			out.Rights |= 1 << (r - 1)
		}
	}
	return out
}

// String writes the grant for people: "add,work on default/mail-*".
func (g Grant) String() string {
	if g.Rights&^clusterWide == 0 {
		return g.Rights.String()
	}
	text := (g.Rights &^ clusterWide).String() + " on " + g.Namespace + "/" + cmp.Or(strings.Join(g.Queues, ","), "*")
	// These rights are not limited to the namespace, and must not look as if they were.
	if wide := g.Rights & clusterWide; wide != 0 {
		text += " and " + wide.String() + " on the cluster"
	}
	return text
}
