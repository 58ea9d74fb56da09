package node

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

func TestGrantCases(t *testing.T) { playCases(t, "testdata/whole/grants.txt") }

func TestWholeCases(t *testing.T) { playCases(t, "testdata/whole/together.txt") }

// playCases runs each case of a file for each way of asking. The README there explains the lines.
func playCases(t *testing.T, file string) {
	t.Helper()
	t.Parallel()
	text, err := os.ReadFile(file)
	sections := strings.Split(string(text), "\n## ")[1:]
	if err != nil || len(sections) == 0 {
		t.Fatal("no cases:", err)
	}
	for _, section := range sections {
		title, body, _ := strings.Cut(section, "\n")
		settings := crmLive
		if _, own, ok := strings.Cut(body, "settings "); ok {
			own, _, _ = strings.Cut(own, "\n")
			settings = strings.ReplaceAll(own, "; ", "\n")
		}
		for way := range firmWays {
			t.Run(title+"/"+way, func(t *testing.T) {
				inFirm(t, settings, func(f *firm) { f.play(way, body) })
			})
		}
	}
}

// firmAtFirst is the origin at the start of each case.
const firmAtFirst = `user ann: active editor; user bob: active editor; user eve: suspended editor;
	role editor: read write hire; role viewer: read; balance ann: 10; balance bob: 10; balance eve: 10;
	price read: 1; price write: 1; price delete: 1; price hire: 100`

func parseFacts(text string) (all []fact) {
	for one := range strings.SplitSeq(text, ";") {
		all = append(all, parseFact(one))
	}
	return all
}

// warmUp asks until all caches have all that the origin has, and no further read is due.
func (f *firm) warmUp(way string) {
	for range 4 {
		for _, user := range []string{"ann", "bob", "eve"} {
			for _, operation := range []string{"read", "write", "delete", "hire"} {
				for range 3 {
					f.ask(way, user, operation)
				}
			}
		}
		time.Sleep(5 * time.Second)
	}
	f.locked(func() { f.reads = 0 })
}

func (f *firm) play(way, script string) {
	f.unversioned = strings.Contains(script, "without versions\n")
	f.commit(parseFacts(firmAtFirst)...)
	f.playLines(way, script, false)
}

func (f *firm) playLines(way, script string, isWarm bool) {
	for line := range strings.Lines(script) {
		line, _, _ = strings.Cut(line, "#")
		verb, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		rest = strings.TrimSpace(rest)
		switch verb {
		case "", "settings", "without":
		case "given":
			f.commit(parseFacts(rest)...)
		default:
			if !isWarm {
				f.warmUp(way)
				isWarm = true
			}
			if problem := f.step(way, verb, rest); problem != "" {
				f.Fatalf("%s: %s", strings.TrimSpace(line), problem)
			}
		}
	}
}

// step runs a line, and returns what is wrong.
func (f *firm) step(way, verb, rest string) (problem string) {
	words := strings.Fields(rest)
	duration, _ := time.ParseDuration(words[len(words)-1])
	switch verb {
	case "commit":
		f.commit(parseFacts(rest)...)
		return ""
	case "wait":
		time.Sleep(duration)
		return ""
	case "publish":
		f.publish(f.committed(rest))
	case "announce":
		f.publish(fact{kind: words[0], key: words[1]})
	case "rollback":
		f.rollBack(parseFact(rest))
	case "replay":
		f.publish(parseFact(rest))
	case "debits":
		f.keepDebiting(words[0])
	case "redis":
		f.stopRedis()
	case "origin":
		f.locked(func() {
			switch words[0] {
			case "lags":
				f.lag = duration
			case "needs":
				f.slow[words[3]], _ = time.ParseDuration(words[1])
			default:
				f.isDown = words[0] == "fails"
			}
		})
	case "reads":
		want, _ := strconv.Atoi(words[0])
		f.locked(func() {
			if f.reads != want {
				problem = fmt.Sprint("got ", f.reads)
			}
			f.reads = 0
		})
		return problem
	case "get":
		return f.wantValue(rest)
	default:
		return f.wantAnswer(way, verb, rest)
	}
	time.Sleep(10 * time.Millisecond) // the nodes and the caches hear of it
	return ""
}

// wantAnswer checks the rest of a line such as "ann read: yes, fresh, at once".
func (f *firm) wantAnswer(way, user, rest string) (problem string) {
	operation, wishes, _ := strings.Cut(rest, ": ")
	f.wantsLocal = strings.Contains(wishes, "local")
	a := f.ask(way, user, operation)
	has := map[string]bool{
		a.verdict: true, a.state: true, "local": a.isLocal, "at once": a.took < firmLatency,
		"not allowed": a.verdict != "yes",
	}
	for wish := range strings.SplitSeq(wishes, ", ") {
		if !has[wish] {
			return fmt.Sprintf("got %+v", a)
		}
	}
	return ""
}

// wantValue checks the rest of a line such as "get role editor: has delete".
func (f *firm) wantValue(rest string) (problem string) {
	item, start := parseFact(rest), time.Now()
	e, err := f.library.Get(f.Context(), f.tenant, item.kind, item.key)
	isAtOnce := time.Since(start) < firmLatency
	if err != nil || !strings.Contains(string(e.Value), item.words[1]) || !isAtOnce {
		return fmt.Sprintf("got %s, %v after %v", e.Value, err, time.Since(start))
	}
	return ""
}

// keepDebiting takes a credit from a user four times in each read of the origin.
func (f *firm) keepDebiting(user string) {
	ended := make(chan struct{})
	f.cleanups = append(f.cleanups, func() { close(ended) })
	go func() {
		for {
			select {
			case <-time.After(firmLatency / 4):
			case <-ended:
				return
			}
			balance := f.committed("balance " + user)
			balance.words = []string{strconv.Itoa(balance.number() - 1)}
			f.commit(balance)
			f.publish(f.committed(balance.name()))
		}
	}()
}

// A library that starts gets all inputs of a small tenant at once. They wait for one commit, and
// another one comes meanwhile.
func TestNewLibraryGetsNoHalfOfACommit(t *testing.T) {
	inFirm(t, crmLive, func(f *firm) {
		f.play("at the owner", `
			commit role viewer: read hire
			publish role viewer
			wait 300ms`)
		f.playLines("with a near cache", `
			bob read: yes
			wait 1500ms
			commit role editor: read write delete; user ann: active viewer
			publish role editor
			wait 1700ms
			ann delete: no`, true)
	})
}

// The next regular proof is up to a second away.
func TestFirstReadOfAnItemGivesACopy(t *testing.T) {
	const file = "kinds: {preset: crm-live, overrides: {user-status: {origin: {list: null}}}}"
	inFirm(t, file, func(f *firm) {
		f.play("with a near cache", `
			given user zoe: active editor; balance zoe: 10
			zoe read: yes, fresh
			zoe read: yes, local
			reads 1`)
	})
}

// Random commits widen and narrow at once, and publish their events slowly and in any order. Other
// transactions are rolled back. Each yes must be a yes in one recent state of the origin.
func TestEachYesWasTrue(t *testing.T) {
	t.Parallel()
	for _, setup := range []string{"versions", "no versions", "only keys", "no Redis"} {
		t.Run(setup, func(t *testing.T) {
			inFirm(t, crmLive, func(f *firm) {
				f.unversioned = setup != "versions"
				f.commit(parseFacts(firmAtFirst + "; role editor: read write; price hire: 1")...)
				f.warmUp("at the owner")
				if setup == "no Redis" {
					f.stopRedis()
				}
				var askers sync.WaitGroup
				ended := make(chan struct{})
				for way := range firmWays {
					askers.Go(func() { f.keepAsking(way, ended) })
				}
				random := f.random("commits")
				for range rounds(20) {
					f.changeAtRandom(random, setup)
				}
				close(ended)
				askers.Wait()
			})
		})
	}
}

func (f *firm) changeAtRandom(random *rand.Rand, setup string) {
	pick := func(texts ...string) string { return texts[random.IntN(len(texts))] }
	pause := func(texts ...string) {
		d, _ := time.ParseDuration(pick(texts...))
		time.Sleep(d)
	}
	items := parseFacts("user ann: " + pick("active editor", "active viewer", "suspended editor") +
		"; role editor: read " + pick("write", "", "hire") + "; price write: " + pick("1", "50"))
	random.Shuffle(len(items), func(i, j int) { items[i], items[j] = items[j], items[i] })
	if random.IntN(4) == 0 {
		f.rollBack(items[0])
		pause("100ms", "3s")
		return
	}
	f.commit(items...)
	if setup != "only keys" { // such a node may lack the earlier value, which the promise excludes
		pause("0s", "150ms")
	}
	for _, item := range items {
		if item = f.committed(item.name()); setup == "only keys" {
			item.words = nil
		}
		f.publish(item)
		pause("0s", "30ms", "900ms")
	}
	if setup == "no Redis" { // or a change and its undo could both pass unseen
		pause("5s")
	}
	pause("300ms", "1s", "3s")
}

// keepAsking checks each yes for Ann. Bob may read in each state, and must always get a yes.
func (f *firm) keepAsking(way string, ended <-chan struct{}) {
	random := f.random(way)
	yeses := 0
	for {
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ended:
			if yeses == 0 {
				f.Errorf("%s: no yes at all", way)
			}
			return
		}
		operation := []string{"read", "write", "write", "hire"}[random.IntN(4)]
		oldest := time.Now().Add(-defaults.Coherence.Bound)
		if a := f.ask(way, "ann", operation); a.verdict == "yes" {
			yeses++
			f.wantAllowedSince(oldest, operation, fmt.Sprintf("%s: %+v", way, a))
		}
		if a := f.ask(way, "bob", "read"); a.verdict != "yes" {
			f.Errorf("%s: Bob got %+v", way, a)
		}
	}
}

func (f *firm) wantAllowedSince(oldest time.Time, operation, answer string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var states []string
	for _, s := range slices.Backward(f.states) {
		if s.allows("ann", operation) {
			return
		}
		facts := slices.SortedFunc(maps.Values(s.facts),
			func(a, b fact) int { return strings.Compare(a.name(), b.name()) })
		states = append(states, fmt.Sprint(time.Since(s.since), " ago: ", facts))
		if s.since.Before(oldest) {
			break
		}
	}
	f.Errorf("no state lets Ann %s; %s\n%s", operation, answer, strings.Join(states, "\n"))
}
