package shardcmd

import (
	"fmt"
	"strings"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

type rebuildView struct {
	Phase       string `json:"phase"`
	CopiedBytes int64  `json:"copied_bytes"`
	TotalBytes  int64  `json:"total_bytes"`
	Copies      uint32 `json:"copies"`
}

func viewRebuild(r *v1.MemberRebuild) *rebuildView {
	if r == nil {
		return nil
	}
	return &rebuildView{r.GetPhase(), r.GetCopiedBytes(), r.GetTotalBytes(), r.GetCopies()}
}

// printRebuilds prints a table of the members that are being rebuilt, if there are any.
func printRebuilds(a *cli.App, sets []*v1.ReplicaSetStatus) error {
	rows := rebuildRows(sets)
	if len(rows) == 0 {
		return nil
	}
	fmt.Fprintln(a.Stdout)
	t := a.NewTable("REBUILDING", "REPLICA SET", "PHASE", "COPIED", "COMMANDS BEHIND", "COPIES")
	for _, row := range rows {
		t.Row(row...)
	}
	return t.Flush()
}

func rebuildRows(sets []*v1.ReplicaSetStatus) (rows [][]string) {
	for _, s := range sets {
		for _, m := range s.GetMembers() {
			r := m.GetRebuild()
			if r == nil {
				continue
			}
			copied := cli.BytesText(uint64(r.GetCopiedBytes())) + " of " + cli.BytesText(uint64(r.GetTotalBytes()))
			if r.GetCopies() == 0 {
				copied = "-"
			}
			behind := "-"
			if m.GetError() == "" {
				behind = text.Count(int64(m.GetLag()))
			}
			phase := strings.ReplaceAll(r.GetPhase(), "_", " ")
			rows = append(rows, []string{m.GetId(), s.GetName(), phase, copied, behind, text.Count(int64(r.GetCopies()))})
		}
	}
	return rows
}
