package measure

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// A visitor asks every 10 s for 10 minutes, on average. A tenth of the users are visitors.
const (
	visitPause     = 10 * time.Second
	visitQuestions = int(10 * time.Minute / visitPause)
	usersPerVisit  = 10
)

// account is a user of the crowd.
type account struct{ tenant, user int }

// action is a question of a visitor.
type action struct {
	account
	operation string
}

// visits generates the same actions in each run.
type visits struct {
	random     *rand.Rand
	operations []string
	accounts   []account // the visitors come first
	left       []int     // questions of each visitor
}

func newVisits(tenants int) *visits {
	v := &visits{random: rand.New(rand.NewPCG(1, 2)), operations: slices.Sorted(maps.Keys(crowdCosts))}
	for _, i := range v.random.Perm(tenants * crowdUsers) {
		v.accounts = append(v.accounts, account{i / crowdUsers, i % crowdUsers})
	}
	for range len(v.accounts) / usersPerVisit {
		v.left = append(v.left, 1+v.random.IntN(visitQuestions))
	}
	return v
}

// minute returns the actions of the next minute.
func (v *visits) minute() (actions []action) {
	visitors := len(v.left)
	for range visitors * int(time.Minute/visitPause) {
		i := v.random.IntN(visitors)
		actions = append(actions, action{v.accounts[i], v.operations[v.random.IntN(len(v.operations))]})
		v.left[i]--
		if v.left[i] == 0 {
			next := visitors + v.random.IntN(len(v.accounts)-visitors)
			v.accounts[i], v.accounts[next] = v.accounts[next], v.accounts[i]
			v.left[i] = visitQuestions
		}
	}
	return actions
}

// ledger has the debits of the crowd. Balances only fall.
type ledger struct {
	mu     sync.Mutex
	debits map[account][]debit
}

type debit struct {
	at   time.Time
	cost float64
}

// memberAt returns a user with the balance of the given time.
func (l *ledger) memberAt(a account, at time.Time) member {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := crowdMember(a.tenant, a.user)
	for _, d := range l.debits[a] {
		if !d.at.After(at) {
			m.credits = max(0, m.credits-d.cost)
			m.debits++
		}
	}
	return m
}

func (l *ledger) member(tenant, user int) member {
	return l.memberAt(account{tenant, user}, time.Now())
}

// spend debits the cost of an action, and returns the event.
func (l *ledger) spend(a action) []byte {
	l.mu.Lock()
	l.debits[a.account] = append(l.debits[a.account], debit{time.Now(), crowdCosts[a.operation]})
	l.mu.Unlock()
	m := l.member(a.tenant, a.user)
	return fmt.Appendf(nil, `{"eventType":"credit-balance-changed","tenantId":%q,"version":%d,`+
		`"data":{"userId":%q,"availableCredits":%v}}`, crowdTenant(a.tenant), 1+m.debits, m.id, m.credits)
}

// isRight reports whether an answer was right during its call, or within the bound before.
func (l *ledger) isRight(a action, allowed bool, began time.Time, took time.Duration) bool {
	const bound = 4 * time.Second
	oldest, newest := l.memberAt(a.account, began.Add(-bound)), l.memberAt(a.account, began.Add(took))
	return allowed == oldest.may(a.operation) || allowed == newest.may(a.operation)
}
