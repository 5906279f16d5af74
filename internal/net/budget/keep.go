package budget

// unauthenticatedPart returns what all accounts without an owner may keep together. Its minimum lets many clients connect at once.
func (p *Pool) unauthenticatedPart() int64 { return max(p.node.share/4, 4<<20) }

// Keep is Charge for what a call has for as long as it is open, such as its headers. That has no timeout, because polls and watches
// may wait. If the accounts without an owner keep too much, those that have done so for longest are closed.
func (a *Account) Keep(n int) Reservation {
	if a == nil || n <= 0 {
		return Reservation{}
	}
	h := Reservation{kept: true}
	a.Charge(&h, n)
	if p := a.pool; p.keptByUnauthenticated.Load() > p.unauthenticatedPart() {
		p.evictUnauthenticated()
	}
	return h
}

// addKept changes what the account keeps. Its caller holds the lock.
func (a *Account) addKept(n int64) {
	if a.kept == 0 {
		a.keptSince = a.pool.now.Load()
	}
	a.kept += n
	if a.owner == "" {
		a.pool.keptByUnauthenticated.Add(n)
	}
}

// evictUnauthenticated brings unauthenticated clients back within their part. Like makeRoom, it frees more than necessary.
func (p *Pool) evictUnauthenticated() {
	p.evicting.Lock()
	defer p.evicting.Unlock()
	limit := p.unauthenticatedPart()
	if p.keptByUnauthenticated.Load() <= limit {
		return
	}
	all, _ := p.stragglers()
	for _, s := range all {
		if p.keptByUnauthenticated.Load() <= limit/8*7 {
			return
		}
		if s.owner == "" && s.keeps {
			s.account.evict(causeMemory)
		}
	}
}
