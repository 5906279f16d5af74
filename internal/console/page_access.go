package console

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/frontend/method"
)

const (
	listedKeys = 100
	// The page shows fewEvents of the audit log, or manyEvents on request.
	fewEvents  = 8
	manyEvents = 100
	// A key is marked when it expires within expiresSoon, or has not been used for unusedLong.
	expiresSoon = 7 * 24 * time.Hour
	unusedLong  = 90 * 24 * time.Hour
)

// rightWords has the rights in the order of the columns, with what they allow.
var rightWords = []fact{
	{"add", "Add tasks, and make calls"},
	{"work", "Poll, complete and fail tasks"},
	{"read", "List and describe queues and tasks"},
	{"payloads", "See payloads and headers"},
	{"manage", "Change queues; cancel and redrive tasks"},
	{"operate", "See the state of the whole cluster"},
	{"admin", "Everything in the whole cluster, including keys"},
}

// accessState is the data of the page of keys.
type accessState struct {
	Keys   []keyRow
	Rights []string
	Events []auditRow
	// SSO says that people can sign in at an identity provider.
	SSO bool
	// Next is the address of further keys.
	Next string
	// Made is the key that this request has created.
	Made *v1.CreateKeyResponse
}

type keyRow struct {
	*v1.AccessKey
	now time.Time
}

// Has reports whether a grant includes a right, by the name of its column.
func (keyRow) Has(g *v1.Grant, right string) bool {
	return slices.Contains(g.GetRights(), v1.Right_RIGHT_ADMIN) || slices.Contains(g.GetRights(), rightNamed(right))
}

// Everywhere reports whether a grant is not limited to a namespace.
func (k keyRow) Everywhere(g *v1.Grant) bool {
	return k.Has(g, "admin") || g.GetNamespace() == "" || g.GetNamespace() == "*"
}

// Prefix returns how the key begins.
func (k keyRow) Prefix() string { return access.KeyPrefix + k.GetId() }

// Unused, Expiring and Expired say whether the key needs a look.
func (k keyRow) Unused() bool {
	return k.now.Sub(cmp.Or(k.GetLastUseTime(), k.GetCreateTime()).AsTime()) > unusedLong
}
func (k keyRow) Expiring() bool { return k.GetExpireTime() != nil && k.Left() < expiresSoon }
func (k keyRow) Expired() bool  { return k.GetExpireTime() != nil && k.Left() <= 0 }

// Left returns for how long the key is still valid.
func (k keyRow) Left() time.Duration { return k.GetExpireTime().AsTime().Sub(k.now) }

// Days returns the same in whole days.
func (k keyRow) Days() int64 { return int64(k.Left() / (24 * time.Hour)) }

func rightNamed(name string) v1.Right {
	return v1.Right(v1.Right_value["RIGHT_"+strings.ToUpper(name)])
}

type auditRow struct{ *v1.AuditEvent }

// What describes what was done or attempted. It falls back to the name of the method.
func (e auditRow) What() string {
	var about struct {
		Name, Queue, ID, ReplicaSet string
		On                          bool
	}
	// A long request is cut off, and then names nothing.
	_ = json.Unmarshal([]byte(e.GetRequest()), &about)
	subject, phrase := cmp.Or(about.Name, about.Queue, about.ID, about.ReplicaSet), ""
	if m := method.Named(e.GetMethod()); m != nil {
		phrase = m.Action
	}
	switch verb, takesSubject := strings.CutSuffix(phrase, "%s"); {
	case takesSubject && subject != "":
		phrase = verb + subject
	case e.GetMethod() == "SignIn":
		phrase = "sign in"
	case e.GetMethod() == "SetRebalancing" && !e.GetAllowed():
		phrase = "start or stop rebalancing"
	case e.GetMethod() == "SetRebalancing" && about.On:
		phrase = "start rebalancing"
	case e.GetMethod() == "SetRebalancing":
		phrase = "stop rebalancing"
	case phrase == "" || takesSubject:
		return strings.TrimSpace(e.GetMethod() + " " + subject)
	}
	if !e.GetAllowed() {
		return "Denied: " + phrase
	}
	return text.Capital(phrase)
}

func (r *request) accessState() (*accessState, error) {
	keys, err := r.keys.ListKeys(r.ctx, &v1.ListKeysRequest{}, r.seldom())
	if err != nil {
		return nil, err
	}
	last := uint32(fewEvents)
	if r.Query.Has("log") {
		last = manyEvents
	}
	log, err := r.keys.ListAuditEvents(r.ctx, &v1.ListAuditEventsRequest{Last: last})
	if err != nil {
		return nil, err
	}
	a, all := &accessState{SSO: r.console.opts.OIDC != nil}, keys.GetKeys()
	for _, right := range rightWords {
		a.Rights = append(a.Rights, strings.TrimSuffix(sentence(right.Name), "."))
	}
	slices.SortStableFunc(all, func(a, b *v1.AccessKey) int { return strings.Compare(a.GetName(), b.GetName()) })
	skip, _ := strconv.Atoi(r.Query.Get("skip"))
	skip = min(max(skip, 0), len(all))
	if all = all[skip:]; len(all) > listedKeys {
		all, a.Next = all[:listedKeys], r.URL("access", "skip", strconv.Itoa(skip+listedKeys))
	}
	for _, k := range all {
		a.Keys = append(a.Keys, keyRow{k, time.Now()})
	}
	for _, e := range slices.Backward(log.GetEvents()) {
		a.Events = append(a.Events, auditRow{e})
	}
	return a, nil
}

func accessPage(r *request) (*view, error) {
	a, err := r.accessState()
	return page("access", "Access keys", a), err
}

func askNewKey(r *request) (*entry, error) {
	namespace := r.Namespace
	if r.Who.Credential == "" {
		namespace = "*" // The first key is an administrator's.
	}
	e := &entry{
		question: question{
			Title: "New key", Text: "Give a program only the rights that it needs. The key is shown once.", Button: "Create the key", Back: r.URL("access"),
			Again: "Created the key. It cannot be shown again, so if you have not copied it, revoke it and create another.",
		},
		Inputs: []input{
			{Name: "name", Label: "Name", Hint: "Appears in the audit log", Required: true},
			{Name: "valid", Label: "Valid for", Hint: "Such as 12h or 90 days. Leave empty for no expiry"},
			{Label: "Rights", Boxes: rightWords},
			{Name: "namespace", Label: "Namespace", Value: namespace, Hint: "Use * for all", Required: true},
			{Name: "queues", Label: "Queues", Hint: "Such as invoices, mail-*. Leave empty for all"},
		},
	}
	if r.Who.Credential == "" {
		e.Text = "This is the first key, so it must have the admin right. After that every caller needs a key, including you."
	}
	e.Text += " The rights operate and admin apply to the whole cluster: they need the namespace * and all queues."
	return e, r.need("admin")
}

// createKey answers with the secret, and does not redirect, so that no address ever leads to it.
func createKey(r *request, _ *entry) (*view, error) {
	valid, err := r.typedDuration("valid")
	if err != nil {
		return nil, err
	}
	grant := &v1.Grant{Namespace: r.typed("namespace"), Queues: strings.Fields(strings.ReplaceAll(r.typed("queues"), ",", " "))}
	for _, right := range rightWords {
		if r.Form.Has(right.Name) {
			grant.Rights = append(grant.Rights, rightNamed(right.Name))
		}
	}
	// No key may reach further than the form suggests.
	switch {
	case grant.Namespace == "":
		return nil, invalid("name a namespace, or write * for all")
	case len(grant.Queues) == 0 && r.typed("queues") != "":
		return nil, invalid("%.40q names no queue; for all queues, leave the field empty", r.typed("queues"))
	case len(grant.Queues) > 0 && (r.Form.Has("operate") || r.Form.Has("admin")):
		return nil, invalid("the rights operate and admin apply to the whole cluster, so queues cannot limit them")
	case grant.Namespace != "*" && (r.Form.Has("operate") || r.Form.Has("admin")):
		return nil, invalid("the rights operate and admin apply to the whole cluster, so a namespace cannot limit them; write * for all")
	}
	// The first key locks its maker out, so the rest of the page is read before.
	a, err := r.accessState()
	if err != nil {
		return nil, err
	}
	if a.Made, err = r.keys.CreateKey(r.ctx, &v1.CreateKeyRequest{Name: r.typed("name"), Grants: []*v1.Grant{grant}, ValidFor: valid}); err != nil {
		return nil, err
	}
	a.Keys = slices.Insert(a.Keys, 0, keyRow{a.Made.GetKey(), time.Now()})
	return page("access", "Access keys", a), nil
}

func askRevokeKey(r *request) (*question, error) {
	keys, err := r.keys.ListKeys(r.ctx, &v1.ListKeysRequest{})
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(keys.GetKeys(), func(k *v1.AccessKey) bool { return k.GetId() == r.Query.Get("id") })
	if i < 0 {
		return nil, invalid("there is no such key; it may have been revoked already")
	}
	k := keys.GetKeys()[i]
	q := &question{
		Title: "Revoke " + k.GetName() + "?", Button: "Revoke the key", Grave: true, Back: r.URL("access"), Facts: []fact{{"Key", access.KeyPrefix + k.GetId() + "…"}},
		Text: "Within a second, all nodes reject requests with this key and end those in progress. This cannot be undone.",
	}
	for _, g := range k.GetGrants() {
		q.Facts = append(q.Facts, fact{"May", access.GrantOf(g).String()})
	}
	if k.GetId() == r.Who.KeyID {
		q.Text += " You are signed in with it."
	}
	return q, nil
}

func revokeKey(r *request) (*view, error) {
	if _, err := r.keys.RevokeKey(r.ctx, &v1.RevokeKeyRequest{Id: r.Query.Get("id")}); err != nil {
		return nil, err
	}
	return r.done(r.URL("access"), "Revoked the key."), nil
}
