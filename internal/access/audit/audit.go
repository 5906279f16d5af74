package audit

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/base/redact"
	"github.com/switchyard-dev/switchyard/internal/base/safejson"
)

// Level is the level of events in the log, between info and warn.
const Level = slog.LevelInfo + 2

const (
	// kept is how many changes stay in memory, and how many refusals.
	kept              = 1000
	refusalsPerSecond = 20
	// maxText bounds every text that a caller chooses.
	maxText = 1024
)

// NameLevel is a ReplaceAttr function of slog that writes Level as AUDIT.
func NameLevel(_ []string, a slog.Attr) slog.Attr {
	if a.Key == slog.LevelKey && a.Value.Any() == Level {
		a.Value = slog.StringValue("AUDIT")
	}
	return a
}

// Log records events. It is safe for concurrent use.
type Log struct {
	logger *slog.Logger
	file   string

	mu                sync.Mutex
	changes, refusals []*v1.AuditEvent
	second, inSecond  int64 // the second of the last refusal, and how many it has had
	skipped           int64
}

// New returns a log that appends JSON lines to file. If that is empty or fails later, the events
// go to logger.
func New(file string, logger *slog.Logger) (*Log, error) {
	if file != "" {
		if _, err := appender(file).Write(nil); err != nil {
			return nil, err
		}
	}
	return &Log{logger: logger, file: file}, nil
}

// appender opens a file for each write, so that it can be rotated by renaming.
type appender string

func (name appender) Write(line []byte) (int, error) {
	f, err := os.OpenFile(string(name), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return 0, err
	}
	n, err := f.Write(line)
	return n, errors.Join(err, f.Close())
}

// Refusal reports whether an error means that the caller was not allowed to make its call.
func Refusal(err error) bool {
	return err != nil && (reason.From(err).Code() == codes.Unauthenticated || reason.From(err).Code() == codes.PermissionDenied)
}

// Record records a call that has ended with err. who and request are nil if they are not known.
func (l *Log) Record(who *access.Identity, from netip.Addr, method string, request any, err error) {
	now, allowed := time.Now(), !Refusal(err)
	e := &v1.AuditEvent{Time: timestamppb.New(now), Allowed: allowed}
	list := &l.changes
	if !allowed {
		var ok bool
		if e.Skipped, ok = l.admitRefusal(now); !ok {
			return
		}
		list = &l.refusals
	}
	e.Address, e.Method, e.Request = from.String(), clip(method), summary(request, allowed)
	if who != nil {
		e.Identity, e.Credential, e.KeyId = clip(who.Name), string(who.Credential), who.KeyID
	}
	if err != nil {
		e.Reason = reason.From(err).Reason()
	}
	l.mu.Lock()
	*list = tail(append(*list, e), kept)
	l.mu.Unlock()
	l.write(e)
}

// admitRefusal reports whether there is room for a refusal, and for how many before it there was none.
func (l *Log) admitRefusal(now time.Time) (skipped int64, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Unix() != l.second {
		l.second, l.inSecond = now.Unix(), 0
	}
	if l.inSecond++; l.inSecond > refusalsPerSecond {
		l.skipped++
		return 0, false
	}
	skipped, l.skipped = l.skipped, 0
	return skipped, true
}

func (l *Log) write(e *v1.AuditEvent) {
	attrs := []any{
		"identity", e.Identity, "credential", e.Credential, "key_id", e.KeyId, "address", e.Address,
		"method", e.Method, "request", e.Request, "allowed", e.Allowed, "reason", e.Reason, "skipped", e.Skipped,
	}
	if l.file == "" {
		l.logger.Log(context.Background(), Level, "audit", attrs...)
		return
	}
	record := slog.NewRecord(e.Time.AsTime(), Level, "audit", 0)
	record.Add(attrs...)
	file := safejson.Writer{To: appender(l.file)}
	if err := slog.NewJSONHandler(file, &slog.HandlerOptions{ReplaceAttr: NameLevel}).Handle(context.Background(), record); err != nil {
		l.logger.Error("cannot write this event to the audit file", append(attrs, "err", err)...)
	}
}

// Last returns the latest n events, or all with 0, the oldest first. They must not be changed.
func (l *Log) Last(n uint32) []*v1.AuditEvent {
	l.mu.Lock()
	all := slices.Concat(l.changes, l.refusals)
	l.mu.Unlock()
	slices.SortStableFunc(all, func(a, b *v1.AuditEvent) int { return a.Time.AsTime().Compare(b.Time.AsTime()) })
	return tail(all, cmp.Or(int(min(n, 2*kept)), len(all)))
}

func tail(events []*v1.AuditEvent, n int) []*v1.AuditEvent { return events[max(0, len(events)-n):] }

// clip returns a short, valid copy of s without secrets, which does not keep the rest in memory.
func clip(s string) string {
	return strings.Clone(redact.String(strings.ToValidUTF8(s[:min(len(s), maxText)], "")))
}
