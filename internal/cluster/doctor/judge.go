package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Level says how bad a finding is.
type Level string

const (
	OK Level = "ok"
	// Warning is for what needs attention soon, or could not be checked.
	Warning Level = "warning"
	// Error is for what keeps a node from working now.
	Error Level = "error"
)

func (l Level) rank() int { return slices.Index([]Level{OK, Warning, Error}, l) }

// Finding is one result. It is part of the output of `switchyard doctor -o json`.
type Finding struct {
	Level Level `json:"level"`
	// Check names the subject, such as "disk".
	Check string `json:"check"`
	// Node is empty if the finding is about the whole cluster.
	Node   string `json:"node,omitempty"`
	Fact   string `json:"fact"`
	Advice string `json:"advice,omitempty"`

	// Problem, Node, ReplicaSet and Subject identify the finding for alerts, whatever its numbers are.
	Problem    Problem `json:"-"`
	ReplicaSet string  `json:"-"`
	Subject    string  `json:"-"`
	// Secondary says that it is no news by itself, mostly because it follows from another finding.
	Secondary bool `json:"-"`
}

// checks are in the order of the output. Each reports its problems, and returns what to say if there are none: nothing,
// if it had no facts to look at.
var checks = []struct {
	name  string
	judge func(*report, Facts) (fine string)
}{
	{"nodes", judgeNodes}, {"store", judgeStore}, {"elections", judgeElections}, {"sync", judgeSync}, {"disk", judgeDisk}, {"clock", judgeClocks},
	{"files", judgeFiles}, {"memory", judgeMemory}, {"security", judgeSecurity}, {"certificates", judgeCertificates},
	{"credentials", judgeCredentials}, {"load", judgeLoad}, {"versions", judgeVersions}, {"backup", judgeBackup},
}

// Judge returns the findings, with the worst ones last, where a terminal shows them.
func Judge(f Facts) []Finding {
	if f.Unreachable != "" {
		return []Finding{{Level: Error, Check: "nodes", Fact: f.Unreachable, Advice: "check --address or --profile, and the node's log"}}
	}
	var all []Finding
	for _, c := range checks {
		r := report{check: c.name}
		if fine := c.judge(&r, f); len(r.findings) == 0 && fine != "" {
			r.add(OK, "", "", "%s", fine)
		}
		all = append(all, r.findings...)
	}
	slices.SortStableFunc(all, func(a, b Finding) int { return cmp.Compare(a.Level.rank(), b.Level.rank()) })
	return all
}

// Worst returns the highest level of the findings.
func Worst(findings []Finding) Level {
	worst := OK
	for _, f := range findings {
		if f.Level.rank() > worst.rank() {
			worst = f.Level
		}
	}
	return worst
}

type report struct {
	check    string
	findings []Finding
}

// add returns the new finding, which can be changed until the next is added.
func (r *report) add(level Level, node, advice, format string, args ...any) *Finding {
	r.findings = append(r.findings, Finding{Level: level, Check: r.check, Node: node, Fact: fmt.Sprintf(format, args...), Advice: advice})
	return &r.findings[len(r.findings)-1]
}

// answered returns the members whose own facts are known.
func (f Facts) answered() []Member {
	return slices.DeleteFunc(slices.Clone(f.Members), func(m Member) bool { return m.Node == nil })
}

// when returns a sentence if there is something to say.
func when(known bool, format string, args ...any) string {
	if !known {
		return ""
	}
	return fmt.Sprintf(format, args...)
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }
