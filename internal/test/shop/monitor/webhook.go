package monitor

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/shop/audit"
)

// signatureAge is how far the time of a signature may be off, as in the libraries of Standard Webhooks.
const signatureAge = 5 * time.Minute

// Receiver takes signed webhooks, as docs/alerts.md describes them.
type Receiver struct {
	record *Record
	secret []byte
	server *httptest.Server
}

// StartReceiver returns a receiver, which the caller must close.
func StartReceiver(record *Record) *Receiver {
	r := &Receiver{record: record, secret: []byte(rand.Text())}
	r.server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		body, err := io.ReadAll(req.Body)
		if err != nil {
			return // Its sender has gone.
		}
		if err := r.receive(req.Header, body); err != nil {
			record.fail(fmt.Errorf("a webhook was refused: %w", err))
			http.Error(w, err.Error(), http.StatusBadRequest)
		}
	}))
	return r
}

// Close waits for the requests in progress.
func (r *Receiver) Close() { r.server.Close() }

// Settings returns the environment that makes a node send its alerts here.
func (r *Receiver) Settings() []string {
	return []string{
		"SWITCHYARD_ALERTS_WEBHOOK_URLS=" + r.server.URL,
		"SWITCHYARD_ALERTS_WEBHOOK_SECRET=whsec_" + base64.StdEncoding.EncodeToString(r.secret),
	}
}

func (r *Receiver) receive(header http.Header, body []byte) error {
	if err := r.verify(header, body); err != nil {
		return err
	}
	var message struct {
		Data struct {
			Alerts []struct{ ID, Status, Problem, Node, Summary string }
		}
	}
	if err := json.Unmarshal(body, &message); err != nil {
		return err
	}
	for _, a := range message.Data.Alerts {
		own := key{audit.Webhook, a.ID}
		switch a.Status {
		case "firing":
			r.record.fire(own, a.Problem, a.Node, a.Summary)
		case "resolved":
			r.record.resolve(func(k key) bool { return k == own })
		default:
			return fmt.Errorf("an alert has the status %q", a.Status)
		}
	}
	return nil
}

func (r *Receiver) verify(header http.Header, body []byte) error {
	stamp := header.Get("Webhook-Timestamp")
	seconds, err := strconv.ParseInt(stamp, 10, 64)
	if err != nil || time.Since(time.Unix(seconds, 0)).Abs() > signatureAge {
		return fmt.Errorf("its time is %q, at %d", stamp, time.Now().Unix())
	}
	mac := hmac.New(sha256.New, r.secret)
	fmt.Fprintf(mac, "%s.%s.%s", header.Get("Webhook-Id"), stamp, body)
	if !slices.Contains(strings.Fields(header.Get("Webhook-Signature")), "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil))) {
		return errors.New("its signature is wrong")
	}
	return nil
}
