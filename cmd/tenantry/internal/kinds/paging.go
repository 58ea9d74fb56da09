package kinds

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/tenantry/tenantry/cache/origin"
	"github.com/tenantry/tenantry/subscriber/rawjson"
)

// paging finds the signs that a response has only a part of an item that decisions use. The rest
// may be a permission that the tenant has paid for, or an exception. The nil value finds none.
//
// It looks at the top of the response, in the usual objects with metadata, and in the members that
// the kind reads. So a customer may have more invoices, if the kind reads only its entitlements.
type paging struct {
	words map[string]bool // the names in the expressions of the kind
	// hasTotals says that a total counts elements. In a price or a balance, it is an amount.
	hasTotals bool
}

var word = regexp.MustCompile(`[\w@$-]+`)

func newPaging(spec *kindSpec) *paging {
	if !slices.Contains(Inputs(), spec.Name) || spec.Origin.Whole {
		return nil
	}
	texts := []string{spec.Origin.Document, spec.Document.Valid, spec.Document.Value.Single}
	texts = append(texts, exceptMember) // it counts even if no expression names it
	for _, m := range spec.Document.Value.Members {
		texts = append(texts, m.Expression)
	}
	if !spec.Document.Value.given() { // decisions read the document itself
		texts = append(texts, "permissions roles")
	}
	p := &paging{words: make(map[string]bool), hasTotals: grantsAccess(spec.Name)}
	for _, name := range word.FindAllString(strings.Join(texts, " "), -1) {
		p.words[name] = true
	}
	return p
}

// checkReply fails if the response about an item has a sign of a next page.
func (p *paging) checkReply(r origin.Reply) error {
	switch {
	case p == nil:
		return nil
	case r.HasNext:
		return errPart("a header names a next page")
	case p.exceeds(r.Total, r.Body):
		return errPart(fmt.Sprintf("a header names a total of %d", r.Total))
	}
	return p.check(r.Body)
}

// check fails if a body, or a document of a list, has a sign of a next page.
func (p *paging) check(text []byte) error {
	if p == nil {
		return nil
	}
	if name := p.find(text, text); name != nil {
		return errPart(fmt.Sprintf("its field %.80s says that there is more", name))
	}
	return nil
}

func errPart(sign string) error {
	return fmt.Errorf("the response has only a part of the item: %s; ask for a larger page in the "+
		"kind's path, as in ?limit=1000; only if the item is whole, set origin.whole: true", sign)
}

// find returns the quoted name of a member with a sign of a next page, or nil. The page is the
// value whose elements a total counts. The reader has limited the depth.
func (p *paging) find(value, page []byte) []byte {
	if bytes.HasPrefix(value, []byte("[")) {
		for element := range rawjson.Elements(value) {
			if found := p.find(element, element); found != nil {
				return found
			}
		}
	}
	if !bytes.HasPrefix(value, []byte("{")) {
		return nil
	}
	for quoted, member := range rawjson.Members(value) {
		name := plainName(quoted)
		var found []byte
		switch {
		case namesNextPage(name, member), p.isLargerTotal(name, member, page):
			found = quoted
		case isMetadata(name):
			found = p.find(member, page)
		case p.words[string(quoted[1:len(quoted)-1])]:
			found = p.find(member, member)
		}
		if found != nil {
			return found
		}
	}
	return nil
}

// isMetadata reports whether services describe a page in a member with this name.
func isMetadata(name string) bool {
	switch name {
	case "meta", "metadata", "responsemetadata", "listmetadata", "links", "page", "pages", "pageinfo",
		"paging", "pagination", "resultinfo", "cursor", "cursors":
		return true
	}
	return false
}

// date matches a JSON string that begins with a date.
var date = regexp.MustCompile(`^"\d{4}-\d\d-\d\d`)

// namesNextPage reports whether a member says that the first page is not the last.
func namesNextPage(name string, value []byte) bool {
	switch name {
	case "hasmore", "hasmorepages", "hasmoreresults", "hasmoreitems", "hasnext", "hasnextpage",
		"more", "moreresults", "moreavailable", "truncated", "istruncated", "incompleteresults":
		return slices.Contains([]string{"true", `"true"`, "1"}, string(value))
	case "last", "islast", "islastpage":
		return string(value) == "false"
	case "totalpages", "lastpage", "pagecount":
		pages, _ := integer(value)
		return pages > 1
	case "rel":
		return string(value) == `"next"`
	case "next", "cursor", "after":
		// These words have other uses, such as the date of the next invoice.
		if value[0] == '{' {
			return name == "next" && findMember(value, isLinkPart) != nil
		}
		return value[0] != '[' && !isBlank(value) && !date.Match(value)
	case "nextpage", "nextpageurl", "nextpageuri", "nextpagelink", "nextpagetoken", "nextpagecursor",
		"nextcursor", "nexttoken", "nextlink", "nexturl", "nexturi", "nextoffset", "nextmarker",
		"nextrecordsurl", "continuationtoken", "lastevaluatedkey":
		return !isBlank(value)
	}
	return strings.HasSuffix(name, "odatanextlink") && !isBlank(value) // as in roles@odata.nextLink
}

// isLinkPart reports whether a member makes its object a link.
func isLinkPart(name string, value []byte) bool {
	names := []string{"href", "url", "uri", "link", "cursor", "after", "offset", "page", "token"}
	return slices.Contains(names, name) && !isBlank(value)
}

// isLargerTotal reports whether a member counts more elements than a page has.
func (p *paging) isLargerTotal(name string, value, page []byte) bool {
	names := []string{
		"total", "totalcount", "totalelements", "totalitems", "totalresults", "totalsize",
	}
	if !slices.Contains(names, name) && !strings.HasSuffix(name, "odatacount") {
		return false
	}
	total, _ := integer(value)
	return p.exceeds(total, page)
}

// exceeds reports whether a page has lists, and each of them is shorter than a total.
func (p *paging) exceeds(total int, page []byte) bool {
	if !p.hasTotals || total <= 0 {
		return false
	}
	longest := longestList(page)
	return longest >= 0 && longest < total
}

// longestList returns the length of the longest array in a JSON value, or -1 without one.
func longestList(value []byte) int {
	longest := -1
	switch {
	case bytes.HasPrefix(value, []byte("[")):
		length := 0
		for element := range rawjson.Elements(value) {
			length++
			longest = max(longest, longestList(element))
		}
		longest = max(longest, length)
	case bytes.HasPrefix(value, []byte("{")):
		for _, member := range rawjson.Members(value) {
			longest = max(longest, longestList(member))
		}
	}
	return longest
}
