package console

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
)

const (
	// keptForms limits the forms that are remembered, and keptAddress the address that is kept for each.
	keptForms   = 4096
	keptAddress = 1000
)

// sentForms remembers the forms that have made a change, so that none makes it twice. A form is known by its CSRF token,
// which differs between pages and is worth nothing to another process. It is safe for concurrent use.
type sentForms struct {
	pages atomic.Uint64

	mu    sync.Mutex
	byKey map[formKey]*sentForm
	order []*sentForm
	// floor is the number of the oldest page whose form cannot have been forgotten.
	floor uint64
}

type formKey [sha256.Size]byte

// sentForm is a post of a form. What follows ended may be read once that is closed.
type sentForm struct {
	key     formKey
	page    uint64
	content [sha256.Size]byte
	ended   chan struct{}
	// refused says that the form may be sent again. Otherwise next is empty if the outcome is unknown.
	refused      bool
	next, notice string
}

// salt returns the salt for the CSRF token of a new page. It begins with the number of the page.
func (s *sentForms) salt() string { return strconv.FormatUint(s.pages.Add(1), 10) + "-" + rand.Text() }

// claim records a post, unless there is an earlier one of its form, which it then returns.
func (s *sentForms) claim(f *sentForm) (earlier *sentForm, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if earlier := s.byKey[f.key]; earlier != nil {
		return earlier, nil
	}
	if f.page < s.floor {
		return nil, invalid("the form has expired; go back, reload the page and submit it again")
	}
	if s.byKey == nil {
		s.byKey = map[formKey]*sentForm{}
	}
	if len(s.order) == keptForms {
		oldest := s.order[0]
		s.order, s.floor = s.order[1:], max(s.floor, oldest.page+1)
		delete(s.byKey, oldest.key)
	}
	s.byKey[f.key], s.order = f, append(s.order, f)
	return nil, nil
}

// end lets other posts of the form go on. A refused post leaves no trace, so it cannot push out those of other users.
func (s *sentForms) end(f *sentForm) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f.refused && s.byKey[f.key] == f {
		delete(s.byKey, f.key)
		s.order = slices.DeleteFunc(s.order, func(other *sentForm) bool { return other == f })
	}
	close(f.ended)
}

// change is what the post of a form does. It runs only if the form has the CSRF token, and only once for each form.
type change struct {
	// ask makes the form again, with what was posted, and changes nothing. The view is nil if the form has no page of its own.
	ask func(*request) (*view, *question, error)
	// do makes the change. If the user can mend its error, the form comes back as do has left it.
	do func(r *request, asked *view) (*view, error)
}

// answer handles the post of a form: it asks again, checks the typed name, and makes the change if this form has not.
func (r *request) answer() (*view, error) {
	token := r.Form.Get("csrf")
	number, _, _ := strings.Cut(token, "-")
	f := &sentForm{key: sha256.Sum256([]byte(token + " " + r.Here())), content: sha256.Sum256([]byte(r.Form.Encode())), ended: make(chan struct{}), refused: true}
	f.page, _ = strconv.ParseUint(number, 10, 64) // A token without a number counts as the oldest.
	for {
		earlier, err := r.console.sent.claim(f)
		if err != nil {
			return nil, err
		} else if earlier == nil {
			break
		}
		select {
		case <-earlier.ended:
		case <-r.ctx.Done():
			return nil, r.ctx.Err()
		}
		if !earlier.refused {
			return r.answerAgain(earlier, f)
		}
	}
	defer r.console.sent.end(f)
	// A form that comes back is still the same form. With a new token, it and its copy in the browser's history could
	// each make the change.
	defer func() {
		if f.refused {
			r.salt, _, _ = strings.Cut(token, ".")
		}
	}()

	asked, q, err := r.route.post.ask(r)
	if err != nil {
		return nil, err
	}
	if q.Type != "" && r.typed("confirm") != q.Type {
		return rejected(asked, invalid("nothing was changed, because the name does not match"))
	}
	if q.outgrown(r.Form["destroys"]) {
		return rejected(asked, invalid("nothing was changed, because the number of tasks has grown; review the new numbers"))
	}
	// On a double click, a browser drops the first post and shows the answer to the second. So the first must go on.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.ctx), changeTime)
	stop := context.AfterFunc(r.console.life, cancel)
	r.atEnd(func() { stop(); cancel() })
	r.ctx, f.refused = ctx, false
	v, err := r.route.post.do(r, asked)
	if err != nil {
		f.refused = !unsure(err) || !r.changing.Load()
		return rejected(asked, err)
	}
	if f.next, f.notice = cmp.Or(v.location, q.Back), cmp.Or(q.Again, v.notice); len(f.next) > keptAddress {
		f.next = Root
	}
	return v, nil
}

// answerAgain answers a later post of a form, and changes nothing.
func (r *request) answerAgain(first, again *sentForm) (*view, error) {
	r.repeated = true
	if first.next != "" && first.content == again.content {
		if first.notice == "" {
			return r.done(first.next, "This form was already submitted, so nothing was changed."), nil
		}
		return r.done(first.next, "This form was already submitted, so nothing was changed. The original result: %s", first.notice), nil
	}
	// The form comes back with a new token, so the user can still have what was entered.
	asked, q, err := r.route.post.ask(r)
	if err != nil {
		return nil, err
	}
	if asked == nil {
		return nil, invalid("this form was already submitted; go back, reload the page and submit it again")
	}
	if first.next == "" {
		return rejected(asked, invalid("nothing was changed: this form was already submitted and may have taken effect; check before you submit it again"))
	}
	q.ID = newFormID()
	return rejected(asked, invalid("nothing was changed: this form was already submitted with different values; submit it again to apply these too"))
}

// unsure reports whether a change may have been made in spite of its error.
func unsure(err error) bool {
	switch reason.From(err).Code() {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.Internal, codes.Unknown, codes.DataLoss:
		return true
	}
	return false
}
