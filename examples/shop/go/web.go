package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"net/http"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/outbox"
)

func (s *shop) serve(ctx context.Context, addr string) error {
	key, err := pushKey()
	if err != nil {
		return err
	}
	mux := http.NewServeMux()
	mux.Handle("POST /emails", accept(s.addEmail))
	mux.Handle("POST /events", accept(s.addEvent))
	mux.Handle("POST /orders", accept(s.placeOrder))
	mux.Handle("POST /orders/{id}/approval", accept(s.approve))
	mux.HandleFunc("GET /orders/{id}", s.showOrder)
	mux.Handle("POST /tasks/invoice", s.invoice(key))

	server := &http.Server{Addr: addr, Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return server.Shutdown(context.Background())
	}
}

func (s *shop) addEmail(r *http.Request, e email) error {
	task, err := switchyard.NewTask("send_email", e)
	if err != nil {
		return err
	}
	task.MaxAttempts = 1
	_, err = s.client.Add(r.Context(), "emails", task)
	return err
}

func (s *shop) addEvent(r *http.Request, e event) error {
	task, err := switchyard.NewTask("apply_event", e)
	if err != nil {
		return err
	}
	task.ID = e.ID.String() // A repeated request adds nothing.
	task.Key = e.Account
	task.MaxAttempts = attempts
	_, err = s.client.Add(r.Context(), "accounts", task)
	return err
}

// placeOrder commits an order together with its two tasks.
func (s *shop) placeOrder(r *http.Request, o order) error {
	invoice, err := switchyard.NewTask("invoice", o)
	if err != nil {
		return err
	}
	invoice.MaxAttempts = attempts
	fulfil, err := switchyard.NewTask("fulfil", o)
	if err != nil {
		return err
	}
	fulfil.MaxAttempts = attempts
	fulfil.OnFailure = &switchyard.FailureHandler{Kind: "refund_failed", MaxAttempts: attempts}

	ctx := r.Context()
	return pgx.BeginFunc(ctx, s.db, func(tx pgx.Tx) error {
		inserted, err := tx.Exec(ctx, "INSERT INTO orders VALUES ($1, $2, $3) ON CONFLICT DO NOTHING", o.ID, o.Customer, o.Items)
		if err != nil {
			return err
		}
		if inserted.RowsAffected() == 0 {
			return checkRepeated(ctx, tx, o)
		}
		if _, err := outbox.Add(ctx, s.client, tx, "invoices", invoice); err != nil {
			return err
		}
		added, err := outbox.Add(ctx, s.client, tx, "orders", fulfil)
		if err != nil {
			return err
		}
		_, err = tx.Exec(ctx, "UPDATE orders SET task_id = $2 WHERE id = $1", o.ID, added.ID)
		return err
	})
}

var errIDTaken = errors.New("another order has this ID")

// checkRepeated returns an error unless the stored order with that ID is the same.
func checkRepeated(ctx context.Context, tx pgx.Tx, o order) error {
	var same bool
	err := tx.QueryRow(ctx, "SELECT customer = $2 AND items = $3 FROM orders WHERE id = $1", o.ID, o.Customer, o.Items).Scan(&same)
	if err == nil && !same {
		return errIDTaken
	}
	return err
}

func (s *shop) approve(r *http.Request, a approval) error {
	task, err := s.taskOfOrder(r)
	if err != nil {
		return err
	}
	return s.client.Signal(r.Context(), task, "approved", *a.Approved)
}

func (s *shop) showOrder(w http.ResponseWriter, r *http.Request) {
	task, err := s.taskOfOrder(r)
	if err != nil {
		refuse(w, err)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), time.Second)
	defer cancel()
	result, err := switchyard.AwaitResult[outcome](ctx, s.client, task)
	_, failed := errors.AsType[*switchyard.TaskFailed](err)
	switch {
	case err == nil:
		respond(w, http.StatusOK, result)
	case failed:
		respond(w, http.StatusOK, outcome{State: "failed"})
	case errors.Is(err, context.DeadlineExceeded):
		respond(w, http.StatusOK, outcome{State: "pending"})
	default:
		refuse(w, err)
	}
}

func (s *shop) taskOfOrder(r *http.Request) (switchyard.TaskRef, error) {
	task := switchyard.TaskRef{Queue: "orders"}
	err := s.db.QueryRow(r.Context(), "SELECT task_id::text FROM orders WHERE id = $1", r.PathValue("id")).Scan(&task.ID)
	return task, err
}

// accept decodes and checks the body of a request, and answers 202 if handle succeeds.
func accept[T interface{ valid() bool }](handle func(*http.Request, T) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var value T
		body, err := io.ReadAll(r.Body)
		if err != nil || json.Unmarshal(body, &value) != nil || !value.valid() {
			respond(w, http.StatusBadRequest, problem{"a field is missing or invalid"})
			return
		}
		if err := handle(r, value); err != nil {
			refuse(w, err)
			return
		}
		w.WriteHeader(http.StatusAccepted)
	}
}

type problem struct {
	Error string `json:"error"`
}

func refuse(w http.ResponseWriter, err error) {
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		respond(w, http.StatusNotFound, problem{"there is no such order"})
	case errors.Is(err, errIDTaken):
		respond(w, http.StatusConflict, problem{err.Error()})
	case slices.Contains([]string{"SIGNAL_EXISTS", "TASK_ALREADY_COMPLETED", "TASK_CANCELLED"}, switchyard.Reason(err)):
		respond(w, http.StatusConflict, problem{"the order has been decided"})
	default:
		log.Print(err)
		respond(w, http.StatusServiceUnavailable, problem{"try again"})
	}
}

func respond(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // The caller may have gone.
}
