package derive

import "slices"

// alternatives reads the parts of an OR. A column gets a link if each part compares it with another
// column, or requires that it is NULL.
func (r *reader) alternatives(parts []span, in *scope, u *usage, needy []*rows) {
	r.hasFilter = true
	if r.isBasic {
		needy = nil
	}
	firstFlag := len(r.flags)
	offers := make([][]link, len(parts))
	for i, part := range parts {
		start := len(r.links)
		r.condition(part, in, u, needy)
		added := slices.Clone(r.links[start:])
		r.links = r.links[:start]
		for _, l := range added {
			switch {
			case !slices.Contains(needy, l.to.rows): // it holds within a subquery
				r.links = append(r.links, l)
			case l.isCondition():
				offers[i] = append(offers[i], l)
			}
		}
	}
	isAlternative := func(f flag) bool { return slices.Contains(needy, f.column.rows) }
	r.flags = append(r.flags[:firstFlag], slices.DeleteFunc(r.flags[firstFlag:], isAlternative)...)
	for _, first := range offers[0] {
		if l, ok := either(first, offers[1:]); ok {
			r.links = append(r.links, l)
		}
	}
}

// either widens a link by one link to the same column from each of the other alternatives.
func either(l link, others [][]link) (link, bool) {
	l.isMutual = false
	for _, offer := range others {
		i := slices.IndexFunc(offer, func(o link) bool { return o.to == l.to })
		if i < 0 {
			return link{}, false
		}
		l.from = merged(l.from, offer[i].from)
		l.isLoose = l.isLoose || offer[i].isLoose
		if offer[i].relates == equalOrNull {
			l.relates = equalOrNull
		}
	}
	return l, true
}

// nullTest reads the conditions "a is null" and "coalesce(a, b) = b". The link of the first comes
// from no column, so it leads nowhere until another alternative widens it.
func (r *reader) nullTest(s span, in *scope, needy []*rows) {
	if r.isBasic {
		return
	}
	subject, test := s.cut("is isnull =")
	var l link
	switch {
	case len(test) == 2 && test.has(0, "is null"), len(test) == 1 && test.has(0, "isnull"):
		l.to = termOf(subject, in).column
	case test.has(0, "="):
		l = defaulted(subject, test[1:], in)
		if l.to == nil {
			l = defaulted(test[1:], subject, in)
		}
	}
	if l.to != nil && slices.Contains(needy, l.to.rows) && !l.to.rows.isOptional {
		l.relates = equalOrNull
		r.links = append(r.links, l)
	}
}

// defaulted returns the link from b to a if "coalesce(a, ...)" equals b, or else an empty one.
func defaulted(call, other span, in *scope) link {
	call, cast := call.unwrapped().cut(":")
	call = call.unwrapped()
	if len(call) != 2 || !call.has(0, "coalesce (") {
		return link{}
	}
	b := termOf(other, in)
	// In a view, PostgreSQL casts a varchar or a domain to its base type.
	keepsType := !cast.take(": :") || b.cast(cast) == b
	arguments := termsOf(call[1].inner, in)
	if len(arguments) == 2 {
		b = b.comparedWith(arguments[0])
		arguments[0] = arguments[0].comparedWith(b)
		arguments[1] = arguments[1].comparedWith(b)
	}
	if len(arguments) != 2 || !keepsType || !arguments[0].isLike(b) || !arguments[1].isLike(b) {
		return link{}
	}
	return link{from: []*column{b.column}, to: arguments[0].column, isLoose: !b.IsExact}
}
