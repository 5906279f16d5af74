package repair

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"log/slog"
	"slices"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

const (
	// maxFindings bounds the findings that a report lists.
	maxFindings = 1000
	// maxPasses bounds the passes that fix. A remedy can uncover another finding, but such chains are short.
	maxPasses = 5
)

// Job is the check or the repair of one partition. It can be used once.
type Job struct {
	Partition routing.Partition
	// ReadMeta returns the partition's meta row, or nil if there is none.
	ReadMeta func() ([]byte, error)
	// ReadPage calls the function of that name where the rows are. From elsewhere, each row would cost several round trips.
	ReadPage func(args []byte) ([]byte, error)
	// Write carries out a rows.Batch.
	Write func(args []byte) error
	// PageRows bounds the rows of a page.
	PageRows int
	// Now is the wall clock in unix nanoseconds.
	Now int64
	// Log gets each finding before it is fixed, since a report can be lost or cut short.
	Log *slog.Logger
	// Report is filled in.
	Report *v1.RepairReport

	keys rows.KeyCensus // of the last pass
	meta rows.Meta      // as last written; before that, only the fields that fence
}

// ReadPage answers Job.ReadPage.
func ReadPage(v rows.View, args []byte) ([]byte, error) {
	var c rows.Check
	if err := json.Unmarshal(args, &c); err != nil {
		return nil, err
	}
	page, err := c.Read(v)
	if err != nil {
		return nil, err
	}
	return json.Marshal(page)
}

// Check reports what is wrong. It changes nothing, and the partition may be in use meanwhile.
func (j *Job) Check() error {
	before, err := j.begin()
	if before == nil {
		return err
	}
	census, clean, err := j.pass(0, func(p *rows.Page) error { j.report(p.Findings); return nil })
	if err != nil || !clean {
		return err
	}
	// Every write changes the meta row.
	after, err := j.ReadMeta()
	if j.Report.CountsChecked = bytes.Equal(before, after); j.Report.CountsChecked {
		_, findings := census.Correct(j.Partition.Key(), before, j.Now)
		ofKeys, _ := j.keys.Correct(j.meta.UID)
		j.report(append(findings, ofKeys...))
	}
	return err
}

// Fix reports what is wrong and corrects it. If it gets as far as checking the counts, nothing is wrong any more. The
// caller must keep its node from loading the partition meanwhile.
func (j *Job) Fix() error {
	stored, err := j.begin()
	if stored == nil {
		return err
	}
	// Unlike matching.take, this works on a meta row that cannot be decoded, and never brings back a deleted partition.
	if err := j.Write(rows.Fence(j.Partition, stored)); err != nil {
		return err
	}
	j.meta.RangeID, j.meta.Batch = j.meta.RangeID+1, 0

	// The first pass only counts, because tasks that are set aside may need unused sequence numbers. Its counts also
	// serve the partition if fixing is interrupted.
	census, clean, err := j.pass(0, func(*rows.Page) error { return nil })
	if err != nil {
		return err
	}
	findings := j.correct(&census, stored)
	if !clean {
		j.log(findings)
	}
	for n := 0; !clean && n < maxPasses; n++ {
		if census, clean, err = j.pass(j.meta.NextSeq, j.fixPage); err != nil {
			return err
		}
		findings = j.correct(&census, stored)
	}
	j.log(findings)
	j.report(findings)
	j.Report.CountsChecked = clean
	if clean {
		if err := j.fixKeys(); err != nil {
			return err
		}
	}
	return j.write(nil)
}

// fixKeys makes the rows of keys agree with the last pass.
func (j *Job) fixKeys() error {
	findings, changes := j.keys.Correct(j.meta.UID)
	j.log(findings)
	j.report(findings)
	for some := range slices.Chunk(changes, j.PageRows) {
		if err := j.write(some); err != nil {
			return err
		}
	}
	return nil
}

// begin returns the meta row, or nil if the job is over.
func (j *Job) begin() ([]byte, error) {
	stored, err := j.ReadMeta()
	if err != nil {
		return nil, err
	}
	var ok bool
	if j.meta.UID, j.meta.RangeID, j.meta.Batch, ok = rows.MetaIdentity(stored); ok {
		return stored, nil
	}
	if j.Report.CountsChecked = stored == nil; stored != nil {
		j.report([]rows.Finding{{Space: "meta", Key: []byte(j.Partition.Key()), Value: stored,
			Problem: "the row is too short or of an unknown version, so the partition's other rows cannot be found",
			Remedy:  "none; run the version of Switchyard that wrote it, or restore a backup"}})
	}
	return nil, nil
}

// pass reads all pages. clean says that none of them had a finding.
func (j *Job) pass(freeSeq uint64, each func(*rows.Page) error) (census rows.Census, clean bool, err error) {
	page := rows.Page{Next: rows.Check{UID: j.meta.UID, Rows: j.PageRows, Now: j.Now, FreeSeq: freeSeq}}
	j.keys = rows.KeyCensus{}
	for clean = true; err == nil && !page.Last; {
		if page, err = j.read(page.Next); err == nil && len(page.Findings) > 0 {
			clean, err = false, each(&page)
		}
		j.keys.Add(page.Keys)
	}
	j.Report.Rows = page.Next.Census.Rows
	return page.Next.Census, clean, err
}

func (j *Job) read(c rows.Check) (page rows.Page, err error) {
	data, err := json.Marshal(c)
	if err == nil {
		data, err = j.ReadPage(data)
	}
	if err == nil {
		err = json.Unmarshal(data, &page)
	}
	return page, err
}

func (j *Job) fixPage(p *rows.Page) error {
	j.log(p.Findings)
	j.report(p.Findings)
	j.meta.NextSeq = p.Next.FreeSeq
	return j.write(p.Changes)
}

// correct makes the meta row of the next write agree with a census.
func (j *Job) correct(census *rows.Census, stored []byte) []rows.Finding {
	m, findings := census.Correct(j.Partition.Key(), stored, j.Now)
	m.RangeID, m.Batch, m.NextSeq = j.meta.RangeID, j.meta.Batch, max(m.NextSeq, j.meta.NextSeq)
	j.meta = m
	return findings
}

func (j *Job) write(changes []rows.Change) error {
	var b rows.Batch
	b.Begin(j.Partition.Hash(), j.meta.UID, j.meta.RangeID, j.Partition.Key())
	for _, c := range changes {
		b.Change(c)
	}
	j.meta.Batch++
	b.Seal(&j.meta)
	return j.Write(b.Args)
}

func (j *Job) report(findings []rows.Finding) {
	for _, f := range findings {
		if j.Report.FindingCount++; j.Report.FindingCount <= maxFindings {
			j.Report.Findings = append(j.Report.Findings, &v1.RepairFinding{Space: f.Space, Key: f.Key, Value: f.Value, Problem: f.Problem, Remedy: f.Remedy})
		}
	}
}

func (j *Job) log(findings []rows.Finding) {
	for _, f := range findings {
		j.Log.Warn("fixing a row", "partition", j.Partition.String(), "space", f.Space, "key", hex.EncodeToString(f.Key), "problem", f.Problem, "remedy", f.Remedy)
	}
}
