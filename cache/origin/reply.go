package origin

// Reply is a response with status 200 or 203, for [Kind.Check].
type Reply struct {
	// Tenant and Key name the item. The key is empty for a page of a list.
	Tenant, Key string
	// Body is one JSON value, or empty.
	Body []byte
	// HasNext says that a header may name a next page.
	HasNext bool
	// Total is the number of elements on all pages, according to the headers, or 0.
	Total int
}

// check applies [Kind.Check] to a response.
func (k *kind) check(tenant, key string, resp response) error {
	if k.Check == nil {
		return nil
	}
	total, _ := headerTotal(resp.header)
	err := k.Check(Reply{
		Tenant: tenant, Key: key, Body: resp.body, HasNext: hasNextPage(resp.header), Total: total,
	})
	if err != nil {
		return fault(reasonMalformed, "%w", err)
	}
	return nil
}
