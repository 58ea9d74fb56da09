package tokens

import (
	"errors"
	"time"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/config/typed"
)

// ParseExpires parses a duration, a date, or a time. An empty text means never, and returns nil.
func ParseExpires(text string, now time.Time) (*Time, error) {
	if text == "" {
		return nil, nil
	}
	end, err := typed.Time(text)
	if d, notDuration := typed.Duration(text); notDuration == nil {
		end = now.UTC().Truncate(time.Second).Add(d)
	} else if err != nil {
		return nil, errors.New("must be a number of days such as 90d, or a date such as 2027-06-30")
	}
	if !end.After(now) {
		return nil, errors.New("is not in the future")
	}
	return &Time{Time: end}, nil
}
