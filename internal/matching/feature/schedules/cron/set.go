package cron

import "math/bits"

// set holds numbers from 0 to 63.
type set uint64

func (s *set) add(n int)     { *s |= 1 << n }
func (s set) has(n int) bool { return n >= 0 && s>>n&1 != 0 }
func (s set) len() int       { return bits.OnesCount64(uint64(s)) }

// from returns the least member that is at least n, or 64.
func (s set) from(n int) int { return bits.TrailingZeros64(uint64(s >> n << n)) }

func (s set) all() (members []int) {
	for n := s.from(0); n < 64; n = s.from(n + 1) {
		members = append(members, n)
	}
	return members
}
