package alerts

import (
	"maps"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/cluster/doctor"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
)

// Problem is a kind of trouble: one of doctor, one of package lag, or NodeIsolated.
type Problem = doctor.Problem

// NodeIsolated is reported by a node that cannot tell whether it is cut off, or most others are down.
const NodeIsolated Problem = "node_isolated"

// kind is what alerts need to know about a Problem.
type kind struct {
	critical, ofQueue bool
	// wait is how long it must last, if that is longer than Settings.After.
	wait time.Duration
	// worsens is the problem of which this one is the next stage, and which therefore has not ended.
	worsens Problem
}

var kinds = map[Problem]kind{
	NodeIsolated:               {critical: true},
	doctor.NodeUnreachable:     {critical: true},
	doctor.NodeNotReady:        {critical: true},
	doctor.NodeRestarting:      {critical: true},
	doctor.BrokenLink:          {},
	doctor.NoMaster:            {critical: true},
	doctor.StoreTrouble:        {},
	doctor.FrequentElections:   {},
	doctor.SlowSyncs:           {wait: 10 * time.Minute},
	doctor.DiskStalled:         {critical: true},
	doctor.DiskLow:             {},
	doctor.DiskFull:            {critical: true, worsens: doctor.DiskLow},
	doctor.HistoryEvicted:      {},
	doctor.RestoreUnfinished:   {wait: 30 * time.Minute},
	doctor.ClockWrong:          {},
	doctor.FilesHigh:           {},
	doctor.MemoryHigh:          {},
	doctor.CertificateExpiring: {},
	doctor.CertificateExpired:  {critical: true, worsens: doctor.CertificateExpiring},
	doctor.CredentialExpiring:  {},
	doctor.CredentialExpired:   {critical: true, worsens: doctor.CredentialExpiring},
	doctor.BackupOld:           {},
	doctor.NoBackup:            {wait: 2 * time.Hour},

	Problem(lag.ProblemNoWorkers):      {ofQueue: true, critical: true},
	Problem(lag.ProblemBehind):         {ofQueue: true},
	Problem(lag.ProblemFailing):        {ofQueue: true},
	Problem(lag.ProblemStalled):        {ofQueue: true},
	Problem(lag.ProblemUnhandledKind):  {ofQueue: true},
	Problem(lag.ProblemSilentWorkers):  {ofQueue: true},
	Problem(lag.ProblemDeadTasks):      {ofQueue: true},
	Problem(lag.ProblemBreakerStopped): {ofQueue: true, wait: 5 * time.Minute},
	Problem(lag.ProblemLimitMissing):   {ofQueue: true, critical: true},
}

// Problems returns all that are sent, in alphabetical order.
func Problems() []Problem { return slices.Sorted(maps.Keys(kinds)) }

// Key identifies a problem of one thing. It has no text and no numbers that could change while the problem lasts.
type Key struct {
	Problem    Problem `json:"problem,omitempty"`
	Node       string  `json:"node,omitempty"`
	ReplicaSet string  `json:"replica_set,omitempty"`
	Namespace  string  `json:"namespace,omitempty"`
	Queue      string  `json:"queue,omitempty"`
	// Subject is the code of an alert of the store, the setting of a certificate, or the ID of a credential.
	Subject string `json:"subject,omitempty"`
}

// finding is a problem that is present now.
type finding struct {
	summary, advice string
	critical        bool
	// secondary keeps an incident open, but begins none.
	secondary bool
	// unlisted becomes incident.Unlisted.
	unlisted bool
}
