package digest

import "strings"

// parts is the number of hashes in a digest.
const parts = 3

// Match returns for each of the current digests the index of its recorded one. Both lists must have the same length. changed says that
// position had to decide for a child that was recorded with a digest.
func Match(recorded, current []string) (indexes []int, changed bool) {
	indexes = make([]int, len(current))
	matched := make([]bool, len(current))
	taken := make([]bool, len(recorded))
	for n := parts; n >= 0; n-- {
		free := map[string][]int{}
		for i, digest := range recorded {
			if !taken[i] {
				key := prefix(digest, n)
				free[key] = append(free[key], i)
			}
		}
		for i, digest := range current {
			key := prefix(digest, n)
			if matched[i] || len(free[key]) == 0 {
				continue
			}
			indexes[i] = free[key][0]
			free[key] = free[key][1:]
			matched[i] = true
			taken[indexes[i]] = true
			changed = changed || (n == 0 && recorded[indexes[i]] != "")
		}
	}
	return indexes, changed
}

func prefix(digest string, n int) string {
	all := strings.SplitN(digest, ".", parts)
	return strings.Join(all[:min(n, len(all))], ".")
}
