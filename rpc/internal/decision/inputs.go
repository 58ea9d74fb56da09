package decision

import "slices"

// Input names a document that the rules may read.
type Input struct{ Kind, Key string }

// InputKinds returns the kinds that the rules may read.
func InputKinds() []string {
	return []string{KindUserStatus, KindRole, KindPlan, KindCreditConfig, KindCreditBalance}
}

// IsInput reports whether the rules may read a kind.
func IsInput(kind string) bool { return slices.Contains(InputKinds(), kind) }

// MayBeAbsent reports whether an ordinary yes reads absent items of a kind: a free operation needs
// neither a cost nor a balance.
func MayBeAbsent(kind string) bool { return kind == KindCreditConfig || kind == KindCreditBalance }

// AppendInputs appends the distinct inputs that follow from the question, from some operations in
// place of its own, and from the options. [Question.Dependents] finds the rest. A caller uses both
// to read the documents side by side before it calls [Decide], which would wait for one after the
// other.
//
// An input with dependents comes first. The input that a cache lacks most often comes last.
func (q *Question) AppendInputs(inputs []Input, operations []string, o Options) []Input {
	if q.Type.ChecksRoles() || q.needsAccount(o) {
		inputs = append(inputs, Input{KindUserStatus, q.User})
	}
	if q.Type.ChecksRoles() && o.Plan {
		inputs = append(inputs, Input{KindPlan, q.Tenant})
	}
	if q.Type.checksCost() {
		seen := make(map[string]bool, len(operations))
		for _, operation := range operations {
			if !seen[operation] {
				seen[operation], inputs = true, append(inputs, Input{KindCreditConfig, operation})
			}
		}
	}
	if q.Type.checksBalance() && !q.needsAccount(o) {
		inputs = append(inputs, Input{KindCreditBalance, o.payer(q)})
	}
	return inputs
}

// Dependents returns the inputs that the document of an input names: the roles and the account of
// a user. They have no dependents of their own. An absent or unusable document names none, and
// [Decide] reports it.
func (q *Question) Dependents(in Input, document Fields, o Options) (inputs []Input) {
	if in.Kind != KindUserStatus {
		return nil
	}
	u, err := document.user(in.Key)
	if err != nil {
		return nil
	}
	inputs = make([]Input, 0, 4)
	if q.Type.ChecksRoles() {
		for role := range u.roles.All {
			inputs = append(inputs, Input{KindRole, role})
		}
	}
	if q.needsAccount(o) && u.account != "" {
		inputs = append(inputs, Input{KindCreditBalance, u.account})
	}
	return inputs
}

// SkipsBalance reports whether nobody should wait for the balance: the caller does not get it, and
// the operation is known to be free. LookUp must fail rather than wait.
func (q *Question) SkipsBalance(o Options,
	lookUp func(Input) (document Fields, exists bool, err error)) bool {
	if !q.HidesBalance || !q.Type.checksBalance() {
		return false
	}
	config, exists, err := lookUp(Input{KindCreditConfig, q.Operation})
	if err != nil {
		return false
	}
	c := check{Question: *q, Settings: Settings{Options: o}}
	cost, err := c.total(config, exists)
	return err == nil && cost.isFree()
}

func (q *Question) needsAccount(o Options) bool {
	return q.Type.checksBalance() && o.Payer == PayerAccount
}

// payer returns the key of the balance, unless accounts pay.
func (o Options) payer(q *Question) string {
	if o.Payer == PayerTenant {
		return q.Tenant
	}
	return q.User
}
