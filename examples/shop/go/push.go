package main

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

// invoice handles the tasks that `switchyard work invoices --url` pushes.
func (s *shop) invoice(key []byte) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil || !signed(key, r.Header, body) {
			respond(w, http.StatusUnauthorized, problem{"the signature is wrong"})
			return
		}
		var task struct {
			ID    string `json:"id"`
			Order order  `json:"json"`
		}
		if err := json.Unmarshal(body, &task); err != nil {
			respond(w, http.StatusBadRequest, problem{err.Error()})
			return
		}
		if err := s.record(r.Context(), "invoice", task.Order.ID, task.Order.Customer, task.ID); err != nil {
			refuse(w, err)
			return
		}
		w.WriteHeader(http.StatusNoContent)
	}
}

func pushKey() ([]byte, error) {
	key, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(os.Getenv("SWITCHYARD_PUSH_SECRET"), "whsec_"))
	if err != nil || len(key) == 0 {
		return nil, errors.New("SWITCHYARD_PUSH_SECRET is missing or invalid")
	}
	return key, nil
}

func signed(key []byte, header http.Header, body []byte) bool {
	sent, err := strconv.ParseInt(header.Get("webhook-timestamp"), 10, 64)
	if err != nil || time.Since(time.Unix(sent, 0)).Abs() > 5*time.Minute {
		return false
	}
	mac := hmac.New(sha256.New, key)
	fmt.Fprintf(mac, "%s.%d.%s", header.Get("webhook-id"), sent, body)
	want := []byte("v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil)))
	matches := func(got string) bool { return hmac.Equal([]byte(got), want) }
	return slices.ContainsFunc(strings.Fields(header.Get("webhook-signature")), matches)
}
