package auditreport

import tenantryv1 "github.com/tenantry/tenantry/proto/gen/tenantry/v1"

type report struct {
	Total         counts         `json:"total"`
	Nodes         []counts       `json:"nodes"`
	Kinds         []counts       `json:"kinds"`
	Disagreements []disagreement `json:"disagreements"`
}

type counts struct {
	Name      string  `json:"name,omitempty"`
	Samples   uint64  `json:"samples"`
	Agreed    uint64  `json:"agreed"`
	Lagging   uint64  `json:"lagging"`
	Disagreed uint64  `json:"disagreed"`
	Volatile  uint64  `json:"volatile"`
	Nines     float64 `json:"nines"`
	Bound95   float64 `json:"bound95"`
	Off       bool    `json:"off,omitempty"`
	Error     string  `json:"error,omitempty"`
}

type disagreement struct {
	Node          string  `json:"node"`
	Tenant        string  `json:"tenant"`
	Kind          string  `json:"kind"`
	Key           string  `json:"key"`
	ServedVersion *uint64 `json:"served_version"`
	OriginVersion *uint64 `json:"origin_version"`
	ServedAbsent  bool    `json:"served_absent"`
	OriginAbsent  bool    `json:"origin_absent"`
	Cause         string  `json:"cause"`
	AgeSeconds    float64 `json:"age_seconds"`
}

// JSON returns a report for encoding/json. The JSON of Protobuf would quote the counts.
func JSON(r *tenantryv1.AuditReport) any {
	return report{
		Total: toCounts(r.GetTotal()), Nodes: convert(r.GetNodes(), toCounts),
		Kinds:         convert(r.GetKinds(), toCounts),
		Disagreements: convert(r.GetDisagreements(), toDisagreement),
	}
}

func convert[From, To any](all []From, to func(From) To) []To {
	converted := make([]To, len(all))
	for i := range all {
		converted[i] = to(all[i])
	}
	return converted
}

func toCounts(c *tenantryv1.AuditCounts) counts {
	return counts{
		Name: c.GetName(), Samples: c.GetSamples(), Agreed: c.GetAgreed(), Lagging: c.GetLagging(),
		Disagreed: c.GetDisagreed(), Volatile: c.GetVolatile(), Nines: c.GetNines(),
		Bound95: c.GetBound95(), Off: c.GetOff(), Error: c.GetError(),
	}
}

func toDisagreement(d *tenantryv1.Disagreement) disagreement {
	return disagreement{
		Node: d.Node, Tenant: d.Tenant, Kind: d.Kind, Key: d.Key, ServedVersion: d.ServedVersion,
		OriginVersion: d.OriginVersion, ServedAbsent: d.ServedAbsent, OriginAbsent: d.OriginAbsent,
		Cause: d.Cause, AgeSeconds: d.Age.AsDuration().Seconds(),
	}
}
