package partition

import "github.com/switchyard-dev/switchyard/internal/matching/rows"

// holdsKey reports whether the partition has tasks with a key, dead ones included.
func (c *Partition) holdsKey(key string) bool { return c.keys[key].Tasks > 0 }

func (c *Partition) loadKeys(stored []rows.StoredKey) {
	c.keys = map[string]rows.KeyRow{}
	for _, k := range stored {
		c.keys[k.Name] = k.KeyRow
	}
}

// countKey changes the number of tasks that have the key of t.
func (c *Partition) countKey(b *Batch, t taskRef, n int) {
	key := t.ties.GetKey()
	if key == "" {
		return
	}
	row := c.keys[key]
	row.Tasks += uint32(n)
	if c.keys[key] = row; row.Tasks == 0 {
		delete(c.keys, key)
	}
	b.SetKey(c.m.UID, key, &row)
}

// keyChanged must be called when the body of a waiting task is rewritten.
func (c *Partition) keyChanged(*rows.Ties) {}
