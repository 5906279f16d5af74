package storage

import (
	"math"
	"strings"
	"testing"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

func TestJudge_goesByTheMajorityOfAllVotes(t *testing.T) {
	sums := func(rows ...uint64) *v1.SumRowsResponse {
		resp := &v1.SumRowsResponse{}
		for i, n := range rows {
			if n > 0 {
				resp.Parts = append(resp.Parts, &v1.SumRowsResponse_Part{Bucket: uint32(i), Rows: n, Sum: n})
			}
		}
		return resp
	}
	copied := func(s *v1.SumRowsResponse) *v1.SumRowsResponse {
		return &v1.SumRowsResponse{Parts: s.GetParts(), Copy: "copy"}
	}
	until := func(s *v1.SumRowsResponse, bucket, key byte) *v1.SumRowsResponse {
		return &v1.SumRowsResponse{Parts: s.GetParts(), Next: []byte{0, 0, 0, bucket, 9, key}}
	}
	good, bad, worse := sums(3, 4, 5), sums(3, 9, 5), sums(3, 4, 0)
	for _, c := range []struct {
		name   string
		voters int // a is the first
		all    map[string]*v1.SumRowsResponse
		want   string // member and bucket of each difference
		// The copies that are known to have the same rows, and those that were found to be wrong.
		same, outvoted map[string]string
	}{
		{"all the same", 3, map[string]*v1.SumRowsResponse{"a": good, "b": good, "c": good}, "", nil, nil},
		{"one differs", 3, map[string]*v1.SumRowsResponse{"a": good, "b": bad, "c": good}, "b/1", nil, nil},
		{"the first differs", 3, map[string]*v1.SumRowsResponse{"a": bad, "b": good, "c": good}, "a/1", nil, nil},
		{"rows are missing", 3, map[string]*v1.SumRowsResponse{"a": good, "b": good, "c": worse}, "c/2", nil, nil},
		{"of two nobody knows", 2, map[string]*v1.SumRowsResponse{"a": good, "b": bad}, "?/1", nil, nil},
		{"nor of two out of three", 3, map[string]*v1.SumRowsResponse{"a": good, "b": bad}, "?/1", nil, nil},
		{"each in its own bucket", 3, map[string]*v1.SumRowsResponse{"a": good, "b": bad, "c": worse}, "b/1 c/2", nil, nil},
		{"two of five, each in its own way", 5, map[string]*v1.SumRowsResponse{"a": good, "b": bad, "c": good, "d": worse, "e": good}, "b/1 d/2", nil, nil},
		{"half of four are no majority", 4, map[string]*v1.SumRowsResponse{"a": good, "b": good, "c": bad, "d": bad}, "?/1 ?/1", nil, nil},
		{"nor does one without a vote know", 2, map[string]*v1.SumRowsResponse{"a": good, "b": bad, "c": good}, "?/1", nil, nil},
		{"one without a vote can be wrong", 2, map[string]*v1.SumRowsResponse{"a": good, "b": good, "c": bad}, "c/1", nil, nil},
		{"one alone", 3, map[string]*v1.SumRowsResponse{"a": good}, "", nil, nil},
		{"nor when all differ in one", 3, map[string]*v1.SumRowsResponse{"a": good, "b": bad, "c": sums(3, 8, 5)}, "?/1 ?/1", nil, nil},
		{"a copy repeats what its origin has", 3, map[string]*v1.SumRowsResponse{"a": bad, "b": copied(bad), "c": good}, "?/1", nil, nil},
		{"a copy can be wrong", 3, map[string]*v1.SumRowsResponse{"a": good, "b": copied(bad), "c": good}, "b/1", nil, nil},
		{"a copy that had the same is a witness", 3, map[string]*v1.SumRowsResponse{"a": good, "b": copied(good), "c": bad}, "c/1", map[string]string{"b": "copy"}, nil},
		{"but not a newer copy", 3, map[string]*v1.SumRowsResponse{"a": good, "b": copied(good), "c": bad}, "?/1", map[string]string{"b": "older"}, nil},
		{"one that was wrong before its witness was filled", 3, map[string]*v1.SumRowsResponse{"a": good, "b": copied(good), "c": bad}, "c/1", nil, map[string]string{"c": ""}},
		{"one that was filled since", 3, map[string]*v1.SumRowsResponse{"a": good, "b": copied(good), "c": copied(bad)}, "?/1", nil, map[string]string{"c": ""}},
		{"one that stopped elsewhere for its other rows", 3, map[string]*v1.SumRowsResponse{"a": until(good, 2, 7), "b": until(bad, 2, 6), "c": until(good, 2, 7)}, "b/1", nil, nil},
		{"one that stopped elsewhere in the bucket that differs", 3, map[string]*v1.SumRowsResponse{"a": until(good, 2, 7), "b": until(good, 2, 6), "c": until(good, 2, 7)}, "b/2", nil, nil},
		{"nothing is known of buckets beyond the first to stop", 3, map[string]*v1.SumRowsResponse{"a": good, "b": until(sums(3, 4), 1, 9), "c": until(sums(3, 4), 1, 9)}, "a/1", nil, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			var members []engine.Member
			for i, id := range []string{"a", "b", "c", "d", "e"} {
				members = append(members, engine.Member{ID: id, Voter: i < c.voters})
			}
			var got []string
			for _, d := range judge(&evidence{members: members, sums: c.all, same: c.same, outvoted: c.outvoted}) {
				member := d.GetMember()
				if member == "" {
					member = "?"
				}
				got = append(got, member+"/"+string(rune('0'+d.GetBucket())))
			}
			if s := strings.Join(got, " "); s != c.want {
				t.Errorf("got %q, want %q", s, c.want)
			}
		})
	}
}

func TestLook_roundTrip(t *testing.T) {
	in := lookAt{id: 7, rate: 9, size: 11, from: []byte("from")}
	out, ok := decodeLook(in.encode())
	if !ok || out.id != in.id || out.rate != in.rate || out.size != in.size || string(out.from) != "from" {
		t.Errorf("%+v, %v", out, ok)
	}
	for _, bad := range [][]byte{nil, {1}, append(in.encode(), 0), append([]byte{lookVersion + 1}, in.encode()[1:]...)} {
		if _, ok := decodeLook(bad); ok {
			t.Errorf("%x was read", bad)
		}
	}
}

func TestLook_isShortAtAnyRate(t *testing.T) {
	for _, rate := range []uint64{0, 1, slowestLook, 100_000, defaultCompareRate, 1 << 40, 1 << 62, math.MaxUint64} {
		l := newLook(nil, rate)
		if l.size == 0 || l.size > lookBytes {
			t.Errorf("at %d bytes a second it reads %d bytes", rate, l.size)
		}
		if l.rate > 0 && float64(l.size)/float64(l.rate) > lookTime.Seconds() {
			t.Errorf("at %d bytes a second it takes %d s", rate, l.size/l.rate)
		}
		if (l.rate == 0) != (rate == 0) {
			t.Errorf("%d became %d", rate, l.rate)
		}
	}
}
