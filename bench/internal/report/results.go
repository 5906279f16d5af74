package report

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/bench/internal/scenario"
)

// Measurement is one row on one system, once.
type Measurement struct {
	Row     string    `json:"row"`
	System  string    `json:"system"`
	Version string    `json:"version,omitempty"`
	At      time.Time `json:"at"`
	// The one-minute load average before it, mostly left by the measurements before.
	Load float64 `json:"load_before"`
	// Stolen is the percentage of the CPU time that the host of a virtual machine gave to others meanwhile.
	Stolen float64 `json:"stolen_percent"`
	scenario.Result
}

// Disturbed reports whether the measurement says more about the host than about the system.
func (m Measurement) Disturbed() bool { return m.Stolen > 2 }

// File is everything that was measured on one machine.
type File struct {
	Started time.Time `json:"started"`
	Machine Machine   `json:"machine"`
	Disk    Disk      `json:"disk"`
	// The disk as a process sees it whose syncs are slowed, when that was used.
	SlowedDisk *Disk `json:"slowed_disk,omitempty"`
	// ClusterOnly is set if only the section on clusters was measured.
	ClusterOnly bool `json:"cluster_only,omitempty"`
	// Options are those of the first run, if some rows were measured again.
	Options      scenario.Options  `json:"options"`
	Settings     map[string]string `json:"settings"` // by system
	Measurements []Measurement     `json:"measurements"`
}

// Add adds a measurement. It replaces those of the same row and system from before since.
func (f *File) Add(m Measurement, since time.Time) {
	f.Measurements = append(slices.DeleteFunc(f.Measurements, func(old Measurement) bool {
		return old.Row == m.Row && old.System == m.System && old.At.Before(since)
	}), m)
}

// counts reports whether a measurement goes into the tables. A disturbed one does only if all rounds were disturbed.
func (f *File) counts(m Measurement) bool {
	return !m.Disturbed() || !slices.ContainsFunc(f.Measurements, func(other Measurement) bool {
		return other.Row == m.Row && other.System == m.System && !other.Disturbed()
	})
}

// median returns a figure's median over the rounds that count. There is none if a round has failed.
func (f *File) median(row, system string, figure scenario.Figure) (float64, bool) {
	var values []float64
	for _, m := range f.Measurements {
		if v, ok := m.Figures[figure]; ok && m.Row == row && m.System == system && f.counts(m) {
			values = append(values, v)
		}
	}
	if len(values) == 0 || f.failed(row, system) {
		return 0, false
	}
	slices.Sort(values)
	return (values[(len(values)-1)/2] + values[len(values)/2]) / 2, true
}

// highest returns a figure's highest value in any round.
func (f *File) highest(row, system string, figure scenario.Figure) (v float64) {
	for _, m := range f.Measurements {
		if m.Row == row && m.System == system {
			v = max(v, m.Figures[figure])
		}
	}
	return v
}

func (f *File) failed(row, system string) bool {
	return slices.ContainsFunc(f.Measurements, func(m Measurement) bool { return m.Row == row && m.System == system && m.Error != "" })
}

// Write writes the file, whole or not at all.
func (f *File) Write(path string) error {
	b, err := json.MarshalIndent(f, "", "  ")
	if err != nil {
		return err
	}
	temp := path + ".tmp"
	if err := os.WriteFile(temp, append(b, '\n'), 0o644); err != nil {
		return err
	}
	return os.Rename(temp, path)
}

// Read reads a file of results.
func Read(path string) (*File, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	f := new(File)
	if err := json.Unmarshal(b, f); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return f, nil
}
