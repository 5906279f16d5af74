package storage

import (
	"errors"
	"fmt"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// Inspector is the engine.Inspector of a storage with the functions of a registry.
type Inspector struct {
	s *Storage
	// Missing, if set, is asked about a function that the registry lacks, and reports whether that is acceptable.
	Missing func(function string) bool
}

// NewInspector returns an Inspector. Nothing can be registered afterwards.
func NewInspector(r *Registry) *Inspector {
	s := &Storage{opts: Options{Registry: r}}
	s.loadFunctions()
	return &Inspector{s: s}
}

// InspectRows checks the feature level, and the versions of the rows that say which buckets are here.
func (i *Inspector) InspectRows(r engine.Reader) error {
	x := rows{r: r}
	level, _, _ := x.Get(SpaceMetadata, []byte(metaLevel))
	newer := knownLevel(uint64(parseLevel(string(level))))
	_ = x.Scan(SpaceBucket, []byte{bucketRow}, nil, false, func(_, row []byte) bool {
		if len(row) > 0 && row[0] > rowVersion {
			newer = fmt.Errorf("the state of a bucket has version %d, but this program supports %d", row[0], rowVersion)
		}
		return newer == nil
	})
	if newer != nil {
		return fmt.Errorf("%w; use the version that wrote it, or a newer one", newer)
	}
	return nil
}

// systemFunctions are those that applySystem carries out.
var systemFunctions = []string{fnBootstrap, fnSetState, fnStep, fnChunk, fnTable, fnMetadata, fnNothing, fnSetCall, fnSplitPhase, fnSplitStep, fnLevel}

// InspectCommand returns the error with which the command would stop this member.
func (i *Inspector) InspectCommand(cmd *engine.Command) error {
	name, err := cmd.Function, error(nil)
	switch {
	case cmd.Bucket != 0:
		if _, err = i.s.logged(cmd); name == fnEnvelope && errors.Is(err, shard.FunctionNotFound) {
			e, _ := decodeEnvelope(cmd.Args)
			name, err = e.Function, errNoFunction
		}
	case name == fnLevel:
		_, err = decodeLevel(cmd.Args)
	case name == fnSetCall:
		if m, ok := decodeMap(cmd.Args); !ok {
			err = errUnreadable
		} else if i.s.opts.Registry.setWrites[m.Function] == nil {
			name, err = m.Function, errNoFunction
		}
	case !slices.Contains(systemFunctions, name):
		err = errNoFunction
	}
	if err == nil || err == errNoFunction && i.Missing != nil && i.Missing(name) {
		return nil
	}
	return unknownCommand(&engine.Command{Function: name}, err)
}
