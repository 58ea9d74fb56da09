package samplewrapper

import (
	"encoding/json"
	"errors"
	"math/big"
	"net/http"
	"strings"
)

// spendPattern is the path after the tenant that debits a user or the user's account.
const spendPattern = "users/{key}/spend"

var errNoCredits = errors.New("the user does not have enough credits")

func (f *family) hasCredits() bool { return f.table == balances || f.table == accounts }

// spend debits the cost of an operation. It checks the balance itself, because a decision of a node
// reserves nothing.
func (w *Wrapper) spend(f *family) http.HandlerFunc {
	return func(rw http.ResponseWriter, req *http.Request) {
		at, user, ok := w.item(rw, req, f)
		if !ok {
			return
		}
		body, status, err := readObject(rw, req)
		if err != nil {
			writeError(rw, status, err.Error())
			return
		}
		var name string
		_ = json.Unmarshal(body["operation"], &name) // no operation has the empty name
		operation, ok := w.store.get(tableKey{at.tenant, operations}, name)
		if !ok {
			writeError(rw, http.StatusBadRequest,
				"operation: must name an operation with a cost, such as crm.leads.create")
			return
		}
		payer := user
		if f.table == accounts {
			status, _ := w.store.get(tableKey{at.tenant, users}, user)
			payer = ""
			_ = json.Unmarshal(status.fields["account"], &payer) // no account has the empty name
		}
		w.change(rw, req, f, at, payer, func(fields map[string]json.RawMessage) error {
			return debit(fields, operation.fields["creditCost"])
		})
	}
}

// debit subtracts a cost from a balance, exactly to nine decimals.
func debit(balance map[string]json.RawMessage, cost json.RawMessage) error {
	credits, ok := new(big.Rat).SetString(string(balance["availableCredits"]))
	if !ok {
		return errAbsent
	}
	if string(balance["unlimited"]) == "true" {
		return nil
	}
	amount, ok := new(big.Rat).SetString(string(cost))
	if !ok || credits.Cmp(amount) < 0 {
		return errNoCredits
	}
	rest := strings.TrimRight(credits.Sub(credits, amount).FloatString(9), "0")
	balance["availableCredits"] = json.RawMessage(strings.TrimSuffix(rest, "."))
	return nil
}
