package feature

import "sync/atomic"

// Level is a feature level. The numbers are on disk and in gossip.
type Level uint32

const (
	// First is the level of release 15dfdb1. No cluster runs at it any more: its data is migrated, and its nodes are refused.
	First Level = 1
	// Base is the level of release 1c08e9f6, and of every store that has not recorded one.
	Base Level = 2
	// ExtensibleRows is the level of release e1517758, and the first that is recorded and announced. Its rows can have tagged
	// extensions.
	ExtensibleRows Level = 3
	// Fourth is the level of release 229672a9.
	Fourth Level = 4
	// Fifth is the level of release 04c242f4.
	Fifth Level = 5
	// Sixth is the only level that no release has, and so the only one that may gain features.
	Sixth Level = 6

	// Newest is the highest level that this program supports.
	Newest = Sixth
)

// Release names the release whose highest level this is, for the two that do not announce their version. Otherwise it
// returns "".
func (l Level) Release() string {
	switch l {
	case First:
		return "15dfdb1"
	case Base:
		return "1c08e9f6"
	}
	return ""
}

// Gate holds the level at which a node runs. It only rises. The zero value is at Base, and nil is at Newest, for code
// that runs without a node around it. It is safe for concurrent use.
type Gate struct{ level atomic.Uint32 }

// Level returns the level. It is cheap.
func (g *Gate) Level() Level {
	if g == nil {
		return Newest
	}
	return max(Level(g.level.Load()), Base)
}

// Raise sets the level, unless it is already as high.
func (g *Gate) Raise(to Level) {
	for old := g.level.Load(); Level(old) < to && !g.level.CompareAndSwap(old, uint32(to)); {
		old = g.level.Load()
	}
}
