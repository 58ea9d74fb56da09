package kinds

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/tenantry/tenantry/cache"
	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/subscriber/rawjson"
)

// Many services report an error with status 200, beside a result that is null, empty, or partly
// filled. Such a result proves nothing: a missing price would make an operation free.

// checkReply implements [origin.Kind.Check].
func (k *Kind) checkReply(r origin.Reply) error {
	if k.cache.Class == cache.OnDemand || len(r.Body) == 0 {
		return nil
	}
	if err := k.checkSuccess(r); err != nil {
		return err
	}
	if r.Key == "" {
		return nil
	}
	return k.paging.checkReply(r)
}

// checkSuccess fails if a body reports an error. It quotes no value, which may hold a secret.
func (k *Kind) checkSuccess(r origin.Reply) error {
	m := newBody(r.Body, subject{r.Tenant, r.Key}, 0, 0)
	if k.failure == nil {
		if name := k.errorField(m); name != nil {
			return fmt.Errorf("the response has status 200, but its field %.80s reports an error; only "+
				"if that is no error, or means that the item does not exist, set origin.error", name)
		}
		return nil
	}
	result, err := k.failure.raw(m)
	switch {
	case err != nil:
		return fmt.Errorf("origin.error: %w; test an optional field with has()", err)
	case string(result) == "true":
		return errors.New("the response has status 200, but origin.error is true for it")
	case string(result) != "false":
		return errors.New("origin.error is neither true nor false; write a comparison")
	}
	return nil
}

// errorField returns the quoted name of the member in which a body reports an error, or nil.
func (k *Kind) errorField(body *input) []byte {
	from := k.response.document
	if body.key == "" {
		from = k.response.items
	}
	if from == nil || (from.program == nil && len(from.path) == 0) { // there is no envelope
		name := statedError(body.raw)
		if name != nil && k.ownsErrorFields(body) {
			return nil
		}
		return name
	}
	if name := statedError(body.raw); name != nil {
		return name
	}
	// A weaker sign counts only beside an empty result. It may be in any object around that.
	meta, _ := lookup(body.raw, []string{"meta"})
	around := [][]byte{body.raw, meta}
	for i := 1; i < len(from.path); i++ {
		object, _ := lookup(body.raw, from.path[:i])
		around = append(around, object)
	}
	for _, object := range around {
		if name := findMember(object, suggestsError); name != nil {
			if result, err := from.raw(body); err == nil && !isBlank(result) {
				return nil
			}
			return name
		}
	}
	return nil
}

// ownsErrorFields reports whether a body is a document whose fields are about the item, as the
// error of a failed job is. Decisions take no such risk.
func (k *Kind) ownsErrorFields(body *input) bool {
	if body.key == "" || slices.Contains(Inputs(), k.spec.Name) {
		return false
	}
	key, err := k.document.keyOf(newDocument(body.raw, body.subject))
	return err == nil && key != ""
}

// findMember returns the quoted name of the first member that passes a test, or nil. The test gets
// the name from plainName.
func findMember(object []byte, test func(name string, value []byte) bool) []byte {
	if !bytes.HasPrefix(object, []byte("{")) {
		return nil
	}
	for quoted, value := range rawjson.Members(object) {
		if test(plainName(quoted), value) {
			return quoted
		}
	}
	return nil
}

// plainName returns the letters and digits of a text in lowercase. So has_more, hasMore, and
// HasMore are equal.
func plainName(text []byte) string {
	plain := make([]byte, 0, 32)
	for _, c := range text {
		switch {
		case c >= 'A' && c <= 'Z':
			plain = append(plain, c-'A'+'a')
		case c >= 'a' && c <= 'z', c >= '0' && c <= '9':
			plain = append(plain, c)
		}
	}
	return string(plain)
}

// statedError returns the quoted name of a member that leaves no doubt about a failure, or nil. A
// code such as 500 needs a message beside it, because items have codes too.
func statedError(object []byte) []byte {
	if name := findMember(object, statesError); name != nil {
		return name
	}
	isMessage := func(name string, _ []byte) bool { return name == "message" || name == "msg" }
	if findMember(object, isMessage) == nil {
		return nil
	}
	return findMember(object, func(name string, value []byte) bool {
		code, _ := integer(value)
		return code >= 400 && code < 600 && suggestsError(name, value)
	})
}

// statesError reports whether a member says that the request has failed, at least in part.
func statesError(name string, value []byte) bool {
	switch name {
	case "error", "errors", "err", "odataerror", "exception", "fault", "errormessage",
		"errormessages", "iserror", "haserror", "haserrors", "timedout":
		return !isBlank(value)
	case "errorcode", "errcode", "errno":
		return !isBlank(value) && !isSuccessCode(value)
	case "success", "ok", "issuccess", "succeeded", "successful":
		return slices.Contains([]string{"false", "0"}, plainName(value))
	case "status", "result":
		return value[0] == '"' && plainName(value) == "error"
	}
	return false
}

// suggestsError reports whether a member explains an empty result as a failure. Beside data, it may
// mean something else.
func suggestsError(name string, value []byte) bool {
	switch name {
	case "code", "status", "statuscode", "result":
		if code, ok := integer(value); ok {
			isAbsence := code == 404 || code == 410 // origin.absent must still accept the empty result
			return !isAbsence && !isSuccessCode(value)
		}
		words := []string{"error", "fail", "failed", "failure", "false"}
		return slices.Contains(words, plainName(value))
	}
	return statesError(name, value)
}

// isSuccessCode reports whether a value is 0 or a status of HTTP for success, also as a string.
func isSuccessCode(value []byte) bool {
	code, ok := integer(value)
	return ok && (code == 0 || code/100 == 2)
}

// integer returns the whole number in a JSON value, which may be a string.
func integer(value []byte) (int, bool) {
	n, err := strconv.Atoi(string(bytes.Trim(value, `"`)))
	return n, err == nil
}

// isBlank reports whether a JSON value is null, false, 0, empty, or an object of such values.
func isBlank(value []byte) bool {
	switch {
	case bytes.HasPrefix(value, []byte("[")):
		return rawjson.SkipSpace(value, 1) == len(value)-1
	case bytes.HasPrefix(value, []byte("{")):
		return findMember(value, func(_ string, member []byte) bool { return !isBlank(member) }) == nil
	}
	return slices.Contains([]string{"null", "false", "0", `""`}, string(value))
}
