package wal

import (
	"fmt"
	"path/filepath"
	"sort"
	"strconv"
	"strings"
)

// Names in the directory: numbered segments, side files, prepared files for future segments (of zeros, or recycled), files being made.
const (
	extSegment  = ".seg"
	extSide     = ".side"
	extZero     = ".zero"
	extRecycled = ".old"
	extTemp     = ".tmp"
	extBad      = ".bad"
)

func segmentName(seq uint64) string { return fmt.Sprintf("%016x%s", seq, extSegment) }

// parseName returns the number in a file name of ours.
func parseName(name, ext string) (uint64, bool) {
	hex, ok := strings.CutSuffix(name, ext)
	if !ok || len(hex) != 16 {
		return 0, false
	}
	n, err := strconv.ParseUint(hex, 16, 64)
	return n, err == nil
}

// segmentFiles sorts a directory's files by what they are.
type segmentFiles struct {
	segs    []*scanned
	spares  []FileInfo
	sides   []string
	temps   []string
	highest uint64 // number among spares and temps
}

func listFiles(fs FS, dir string) (*segmentFiles, error) {
	files, err := fs.List(dir)
	if err != nil {
		return nil, err
	}
	out := &segmentFiles{}
	for _, f := range files {
		if seq, ok := parseName(f.Name, extSegment); ok {
			out.segs = append(out.segs, &scanned{seq: seq, name: f.Name, path: filepath.Join(dir, f.Name), size: f.Size})
			continue
		}
		if _, ok := parseName(f.Name, extSide); ok {
			out.sides = append(out.sides, f.Name)
			continue
		}
		for _, ext := range []string{extZero, extRecycled, extTemp} {
			n, ok := parseName(f.Name, ext)
			if !ok {
				continue
			}
			out.highest = max(out.highest, n)
			if ext == extTemp {
				out.temps = append(out.temps, f.Name)
			} else {
				out.spares = append(out.spares, f)
			}
		}
	}
	sort.Slice(out.segs, func(i, j int) bool { return out.segs[i].seq < out.segs[j].seq })
	return out, nil
}
