package measure

import (
	"testing"

	"github.com/tenantry/tenantry/cmd/internal/nodetest"
	"github.com/tenantry/tenantry/rpc/client"
)

// measureNearCaches is the part of BenchmarkRoles in which applications decide by themselves.
func measureNearCaches(b *testing.B, node *nodetest.Process) {
	const count = 100 * menuSize // questions of a round
	library, loops := crowdClient(b, node, 0), duel{callers: 1, calls: 1}
	askMenu := func(b *testing.B, menu []crowdQuestion, operations []string) error {
		all, err := library.AuthorizeMany(b.Context(), menu[0].tenant, operations, theMember)
		if err != nil {
			return err
		}
		return checkMenu(menu, all, func(a client.Authorization) bool { return a.Allowed })
	}
	// inGo runs a comparison, in which the library must ask no node.
	inGo := func(b *testing.B, entrants []entrant) {
		for _, c := range customers() {
			nodetest.Until(b, c.String()+" has copies", func() bool {
				before := library.Stats().LocalDecisions
				err := askMenu(b, c.menu(), operationsOf(c.menu()))
				return err == nil && library.Stats().LocalDecisions > before
			})
		}
		before := library.Stats().RemoteDecisions
		loops.compare(b, entrants)
		if remote := library.Stats().RemoteDecisions - before; remote > 0 {
			b.Errorf("%d decisions have asked a node", remote)
		}
	}
	one := func(b *testing.B, name string, c customer) entrant {
		ctx, questions := b.Context(), repeated(c.menu(), fewer(count))
		return entrant{name, inLoop(questions, func(q *crowdQuestion) error {
			isAllowed, err := library.Allowed(ctx, q.tenant, q.operation, q.user)
			if err != nil {
				return err
			}
			return q.check(isAllowed)
		}), len(questions)}
	}

	b.Run("go", func(b *testing.B) {
		var entrants []entrant
		for _, c := range customers() {
			menu, operations := c.menu(), operationsOf(c.menu())
			s := side{cpu: ownCPU, call: func(int) error { return askMenu(b, menu, operations) }}
			entrants = append(entrants,
				one(b, "one-"+c.String(), c), inCalls(b, "menu-"+c.String(), s, 40))
		}
		inGo(b, entrants)
	})
	b.Run("casbin", func(b *testing.B) {
		program := buildProgram(b, "casbin")
		var entrants []entrant
		for _, c := range []customer{{1, 5000}, {20, 500}} {
			file, few := c.file(b, count), fewer(menuSize/4)
			cached, plain := startContestant(b, program, file), startContestant(b, program, file)
			entrants = append(entrants, one(b, "ours-"+c.String(), c),
				entrant{"cached-" + c.String(), cached.side("cached", fewer(count)), fewer(count)},
				entrant{"plain-" + c.String(), plain.side("plain", few), few})
		}
		inGo(b, entrants)
	})
	b.Run("nodejs", func(b *testing.B) {
		var entrants []entrant
		for _, c := range customers() {
			js := startContestant(b, "node", crowdInNodeJS, c.file(b, count), node.URL)
			nodetest.Until(b, c.String()+" has copies", func() bool {
				return js.run("remote", menuSize) == js.run("remote", menuSize)
			})
			js.run("library", fewer(count)) // for the compiler
			before := js.run("remote", 0)
			defer func() {
				if remote := js.run("remote", 0) - before; remote > 0 {
					b.Errorf("%s: %v decisions have asked a node", c, remote)
				}
			}()
			entrants = append(entrants,
				entrant{"one-" + c.String(), js.side("library", fewer(count)), fewer(count)},
				entrant{"menu-" + c.String(), js.side("menu", fewer(40)), fewer(40)})
		}
		loops.compare(b, entrants)
	})
}
