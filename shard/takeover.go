package shard

// TakeOver accepts the offer of another node, by name, to take over tenants that this node
// owns. It activates them, imports what they lack, and returns their states from the view
// of the holder:
//
//   - Cold: this node does not own the tenant, or cannot activate it.
//   - Subscribing, Loading: the holder must keep the tenant.
//   - Live: this node needs nothing from the holder.
func (h *handoff) TakeOver(from string, offers []Activity) []State {
	v := h.placement.view.Load()
	holder := v.peerByName(from)
	h.ReceiveActivity(offers)
	states := make([]State, len(offers))
	for i, offer := range offers {
		if h.tenants.isMisspelled(offer.Tenant) {
			states[i] = Live // otherwise the holder keeps waiting
		} else if t := h.tenants.lookup(offer.Tenant); t != nil {
			var todo *task
			if states[i], todo = t.offered(&offer, holder, v.ringGeneration); todo != nil {
				h.loader.imports.add(*todo)
			}
		}
	}
	return states
}

// offered returns the state of the tenant for a holder that offers it, and an import to
// queue, or nil.
//
// A live tenant is Subscribing until it is current. Then it is Loading until it has
// imported the unlisted entries of the holder. A holder in doubt has nothing to give, so a
// live tenant is Live for it at once.
func (t *tenant) offered(offer *Activity, holder *Peer, ringGeneration uint32) (State, *task) {
	current := t.isCurrent()
	t.mu.Lock()
	defer t.mu.Unlock()
	try := t.triesFrom(holder, ringGeneration)
	canImport := try.count < maxImportTries && !offer.InDoubt
	// A tenant has no task either between a complete import and the task that makes it live.
	waitsForOrigin := !t.load.queued && t.load.left > 0
	switch {
	case t.state == Live && offer.InDoubt:
		return Live, nil
	case t.state == Live && !current:
		return Subscribing, nil
	case t.state == Live && canImport && !offer.OnlyListedKinds:
		if t.imports.active {
			return Loading, nil
		}
		t.imports.active = true
		return Loading, &task{tenant: t, from: holder, rank: rankItems}
	case t.state == Loading && waitsForOrigin && canImport:
		try.count++
		return t.state, new(t.claim())
	}
	return t.state, nil
}
