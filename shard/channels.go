package shard

import (
	"slices"
	"sync"
)

// channels follows the names that active tenants need: their own, and their plain forms.
type channels struct {
	bus bus

	mu     sync.Mutex // held during Follow and Unfollow, so that the bus sees them in order
	byName map[string]*followedName
}

// followedName is a name whose channels somebody needs.
type followedName struct {
	own       *tenant              // the active tenant with that name, or nil
	spellings map[*tenant]struct{} // the active tenants with that plain form
	reply     busReply
}

// busReply is the last reply of the bus to the subscription of a name.
type busReply uint8

const (
	replyPending busReply = iota
	replyConfirmed
	replyDenied
)

// follow subscribes to all channels that a new tenant needs.
func (c *channels) follow(t *tenant) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, form := range t.forms {
		if c.byName[form] == nil {
			c.byName[form] = new(followedName)
			c.bus.Follow(form)
		}
		f := c.byName[form]
		if f.spellings == nil {
			f.spellings = make(map[*tenant]struct{})
		}
		f.spellings[t] = struct{}{}
	}
	if c.byName[t.name] == nil {
		c.byName[t.name] = new(followedName)
	}
	c.byName[t.name].own = t
	c.bus.Follow(t.name) // if it is followed already, the bus confirms it again
}

// unfollow ends the subscriptions that only this tenant needs.
func (c *channels) unfollow(t *tenant) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.byName[t.name].own = nil
	c.release(t.name)
	for _, form := range t.forms {
		delete(c.byName[form].spellings, t)
		c.release(form)
	}
}

// release forgets a name that nobody needs. The caller holds mu.
func (c *channels) release(name string) {
	if f := c.byName[name]; f.own == nil && len(f.spellings) == 0 {
		delete(c.byName, name)
		c.bus.Unfollow(name)
	}
}

// confirmed records a confirmation, and returns the tenants whose generation may begin (C1).
func (c *channels) confirmed(name string) (subscribed []*tenant) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.byName[name]
	if f == nil { // deactivated meanwhile
		return nil
	}
	f.reply = replyConfirmed
	subscribed = c.subscribedSpellings(f)
	if f.own != nil && c.isSubscribed(f.own) {
		subscribed = append(subscribed, f.own)
	}
	return subscribed
}

// denied is confirmed for a name whose channels the bus does not permit. Its spellings do without
// them: an ACL that lists each tenant must not cost org_2AbC its proof.
func (c *channels) denied(name string) (subscribed []*tenant) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.byName[name]
	if f == nil {
		return nil
	}
	if f.own == nil { // or the bus would keep asking, and report itself as degraded
		c.bus.Unfollow(name)
	}
	if f.reply == replyDenied {
		return nil
	}
	f.reply = replyDenied
	return c.subscribedSpellings(f)
}

func (c *channels) subscribedSpellings(f *followedName) (subscribed []*tenant) {
	for t := range f.spellings {
		if c.isSubscribed(t) {
			subscribed = append(subscribed, t)
		}
	}
	return subscribed
}

// isSubscribed reports whether the bus has confirmed a tenant, and answered for each of its forms.
// The caller holds mu.
func (c *channels) isSubscribed(t *tenant) bool {
	isPending := func(form string) bool { return c.byName[form].reply == replyPending }
	return c.byName[t.name].reply == replyConfirmed && !slices.ContainsFunc(t.forms, isPending)
}

// spellingsOf returns the active tenants that the origin may take for a name.
func (c *channels) spellingsOf(name string) (tenants []*tenant) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f := c.byName[name]; f != nil {
		for t := range f.spellings {
			tenants = append(tenants, t)
		}
	}
	return tenants
}
