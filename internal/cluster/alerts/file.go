package alerts

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"sync"
)

// savedLedger is the content of the file. Fields may only be added.
type savedLedger struct {
	Cluster   string     `json:"cluster"`
	Incidents []incident `json:"incidents"`
}

// load reads the file. A node can do without it, at the price of repeating alerts or leaving some without an end.
func (m *Monitor) load() {
	if m.o.File == "" {
		return
	}
	data, err := os.ReadFile(m.o.File)
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(bytes.TrimSpace(data)) == 0 {
		return
	}
	var saved savedLedger
	if err == nil {
		err = json.Unmarshal(data, &saved)
	}
	if err == nil && !bytes.Contains(data, []byte(`"incidents"`)) {
		err = errors.New("it is no record of alerts")
	}
	if err != nil {
		// The setting may name somebody else's file by mistake, so it is not replaced.
		m.o.Logger.Warn("cannot read which alerts have been sent, so restarts may repeat some; remove the file or change alerts.state_file",
			"file", m.o.File, "err", err)
		m.o.File = ""
		return
	}
	if saved.Cluster != m.o.Cluster {
		return
	}
	for _, i := range saved.Incidents {
		m.ledger.incidents[i.ID] = &i
		m.ledger.version++
	}
}

// keepSaving writes the ledger after each change, apart from the rounds, since a disk that hangs is a problem to report.
func (m *Monitor) keepSaving() (stop func()) {
	if m.o.File == "" {
		return func() {}
	}
	stopped := make(chan struct{})
	var saving sync.WaitGroup
	saving.Go(func() {
		failing := false
		for last := false; !last; {
			select {
			case <-m.unsaved:
			case <-stopped:
				last = true
				if len(m.unsaved) == 0 && !failing {
					return
				}
			}
			err := m.save()
			if err != nil && !failing {
				m.o.Logger.Warn("cannot record which alerts have been sent; a restart may repeat some", "file", m.o.File, "err", err)
			}
			failing = err != nil
		}
	})
	return func() {
		close(stopped)
		saving.Wait()
	}
}

// save replaces the file as a whole, so that a crash leaves the old one or the new one.
func (m *Monitor) save() error {
	m.mu.Lock()
	saved := savedLedger{m.o.Cluster, m.ledger.all()}
	m.mu.Unlock()
	next := m.o.File + ".new"
	f, err := os.OpenFile(next, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	err = json.NewEncoder(f).Encode(saved)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(next))
	}
	return os.Rename(next, m.o.File)
}
