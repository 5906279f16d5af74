package workcmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/subprocess"
)

// reports acts on what one command says about its task. Only one goroutine at a time calls take and finish.
type reports struct {
	ctx     context.Context // of the attempt
	job     *switchyard.Job
	timeout time.Duration // for storing a checkpoint
	warn    func(error)

	// errorType and errorDetails are for the case that the command fails.
	errorType    string
	errorDetails switchyard.Value

	// checkpoints has the newest one that is not being stored yet. So a command never waits for the server.
	checkpoints chan string
	storing     sync.WaitGroup
	warned      sync.Once
}

func (r *reports) take(line string, cut bool) {
	what, rest, _ := strings.Cut(line, " ")
	var err error
	switch {
	case cut:
		err = fmt.Errorf("it has more than %d bytes", subprocess.MaxVariable)
	case what == "progress":
		err = r.progress(strings.ToValidUTF8(rest, "\uFFFD"))
	case !fitsVariable(rest):
		err = errors.New("it is not text in UTF-8")
	case what == "checkpoint":
		r.checkpoint(rest)
	case what == "error":
		var details string
		r.errorType, details, _ = strings.Cut(rest, " ")
		r.errorDetails = detailsOf(details)
	default:
		err = fmt.Errorf("it begins with %.40q instead of progress, checkpoint or error", what)
	}
	if err != nil {
		r.warnOnce(fmt.Errorf("a report was ignored: %w", err))
	}
}

func (r *reports) warnOnce(err error) { r.warned.Do(func() { r.warn(err) }) }

func (r *reports) progress(line string) error {
	amount, text, _ := strings.Cut(line, " ")
	fraction, ok := parseFraction(amount)
	if !ok {
		return fmt.Errorf("progress begins with a fraction such as 0.4, 40%% or 2/5, or with -, not with %.40q", amount)
	}
	r.job.SetProgress(fraction, text)
	return nil
}

// parseFraction takes several forms, since shells cannot divide.
func parseFraction(s string) (fraction float64, ok bool) {
	if s == "-" {
		return switchyard.UnknownFraction, true
	}
	part, whole, divided := strings.Cut(s, "/")
	if !divided {
		whole = "1"
		if part, divided = strings.CutSuffix(s, "%"); divided {
			whole = "100"
		}
	}
	p, err1 := strconv.ParseFloat(part, 64)
	w, err2 := strconv.ParseFloat(whole, 64)
	return p / w, err1 == nil && err2 == nil && w > 0 && p/w >= 0 && p/w <= 1
}

func detailsOf(s string) switchyard.Value {
	switch {
	case s == "":
		return switchyard.Value{}
	case json.Valid([]byte(s)):
		return switchyard.Value{Data: []byte(s), Format: switchyard.FormatJSON}
	}
	return switchyard.TextValue(s)
}

func (r *reports) checkpoint(text string) {
	if r.checkpoints == nil {
		r.checkpoints = make(chan string, 1)
		r.storing.Go(r.store)
	}
	select {
	case <-r.checkpoints:
	default:
	}
	r.checkpoints <- text
}

func (r *reports) store() {
	for text := range r.checkpoints {
		// The last checkpoint matters most when the command is being stopped.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(r.ctx), r.timeout)
		err := r.job.SetCheckpoint(ctx, switchyard.TextValue(text))
		if cancel(); err != nil && r.ctx.Err() == nil {
			r.warnOnce(err)
		}
	}
}

// finish waits until the last checkpoint is stored, which is possible only while the attempt lasts.
func (r *reports) finish() {
	if r.checkpoints != nil {
		close(r.checkpoints)
		r.storing.Wait()
	}
}

func fitsVariable(s string) bool {
	return len(s) <= subprocess.MaxVariable && utf8.ValidString(s) && !strings.Contains(s, "\x00")
}

// history returns the variables for what came before an attempt. One that cannot hold its value is left out.
func history(job *switchyard.Job) (env []string) {
	if checkpoint := job.Checkpoint().String(); fitsVariable(checkpoint) {
		env = append(env, "SWITCHYARD_TASK_CHECKPOINT="+checkpoint)
	}
	var parents []string
	for _, ref := range job.After() {
		parents = append(parents, cmp.Or(ref.Queue, job.Queue)+"/"+ref.ID)
	}
	if after := strings.Join(parents, " "); fitsVariable(after) {
		env = append(env, "SWITCHYARD_TASK_AFTER="+after)
	}
	return env
}
