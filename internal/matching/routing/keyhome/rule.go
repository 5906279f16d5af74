package keyhome

// Holding is what is known about a key at one partition.
type Holding uint8

// A partition holds a key while it has a task of it, even a dead one, or a unique window.
const (
	Unknown Holding = iota
	Held
	NotHeld
)

// Action is what a partition does next with the tasks of a key.
type Action uint8

// The actions.
const (
	// Accept stores the tasks.
	Accept Action = iota
	// PassOn hands them to another partition, which decides for itself.
	PassOn
	// Ask finds out whether a partition holds the key, and decides again. A partition that asks itself must answer
	// nobody else until it has stored the tasks, because the key's last task could end in between.
	Ask
)

// Decide returns what partition self does with the tasks of a key, and which partition that concerns. known has the
// answers that were given under this placement.
func (p Placement) Decide(self int32, key string, known func(partition int32) Holding) (Action, int32) {
	if home := p.Home(key); home != self {
		switch known(self) {
		case Unknown:
			return Ask, self
		case Held:
			return Accept, self
		default:
			return PassOn, home
		}
	}
	for former := range p.Others(self, key) {
		if holding := known(former); holding == Unknown {
			return Ask, former
		} else if holding == Held {
			return PassOn, former
		}
	}
	return Accept, self
}

// Strays is what a home remembers of the keys at one former home, under one version of the placement. The zero value
// knows nothing. It is not safe for concurrent use.
type Strays struct {
	keys map[string]bool // nil until they have been listed
}

// Listed reports whether List has been called.
func (g *Strays) Listed() bool { return g.keys != nil }

// List takes all strays of the former home, and keeps those whose home is self. An old list is as safe as a new one,
// because strays only leave.
func (g *Strays) List(p Placement, self int32, keys []string) {
	g.keys = map[string]bool{}
	for _, key := range keys {
		if p.Home(key) == self {
			g.keys[key] = true
		}
	}
}

// Left notes that the former home has said that it does not hold a key.
func (g *Strays) Left(key string) { delete(g.keys, key) }

// Holding never returns Held, because a stray may leave at any time.
func (g *Strays) Holding(key string) Holding {
	if g.Listed() && !g.keys[key] {
		return NotHeld
	}
	return Unknown
}
