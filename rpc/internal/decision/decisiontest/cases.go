package decisiontest

import (
	"cmp"
	"encoding/json"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/tenantry/tenantry/rpc/internal/decision"
)

// Case is a question with its inputs and its answer.
type Case struct {
	Name     string
	Question decision.Question
	Settings decision.Settings
	// Documents has the JSON of the inputs. It is empty for an item that does not exist.
	Documents   map[decision.Input]string
	Unavailable []decision.Input
	Want        Outcome
	// Names is nil unless the case is about them.
	Names *Names
}

// Names are the roles in a verdict.
type Names struct {
	Role  string
	Roles []string
}

// Outcome is a verdict with only the codes of its reasons, or an error: "unavailable", or
// "unusable KIND/KEY".
type Outcome struct {
	Reasons                []string
	Cost, Available, Error string
}

// Cases reads the file of cases. The path depends on the folder of the test.
func Cases(t testing.TB, path string) (all []Case) {
	t.Helper()
	var file struct {
		Tenant, Operation, User string
		Active                  []string
		Documents               map[string]string
		Cases                   []struct {
			Name, Type, Quantity string
			Operation            string
			Options              options
			Documents            map[string]string
			Unavailable          []string
			Want                 Outcome
			Names                *Names
		}
	}
	text, err := os.ReadFile(path)
	if err = errors.Join(err, json.Unmarshal(text, &file)); err != nil || len(file.Cases) == 0 {
		t.Fatal(err)
	}
	types := map[string]decision.Type{
		"authorize": decision.Authorize, "permit": decision.Permit, "afford": decision.Afford,
		"price": decision.Price,
	}
	for _, in := range file.Cases {
		c := Case{Name: in.Name, Documents: map[decision.Input]string{}, Want: in.Want}
		c.Names = in.Names
		c.Settings = decision.Settings{Active: file.Active, Options: in.Options.parse()}
		c.Question = decision.Question{
			Type: types[in.Type], Tenant: file.Tenant, User: file.User,
			Operation: cmp.Or(in.Operation, file.Operation),
		}
		c.Question.Quantity, err = decision.ParseQuantity(in.Quantity)
		if err != nil && in.Quantity != "" {
			t.Fatalf("%s: %v", in.Name, err)
		}
		for _, documents := range []map[string]string{file.Documents, in.Documents} {
			for name, document := range documents {
				c.Documents[inputOf(name)] = document
			}
		}
		for _, name := range in.Unavailable {
			c.Unavailable = append(c.Unavailable, inputOf(name))
		}
		all = append(all, c)
	}
	return all
}

type options struct {
	decision.Options

	Payer string
}

func (o options) parse() decision.Options {
	o.Options.Payer = map[string]decision.Payer{
		"account": decision.PayerAccount, "tenant": decision.PayerTenant,
	}[o.Payer]
	return o.Options
}

func inputOf(name string) decision.Input {
	kind, key, _ := strings.Cut(name, "/")
	return decision.Input{Kind: kind, Key: key}
}
