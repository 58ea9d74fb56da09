package origin

import (
	"fmt"
	"time"
)

// busyLatency is the average time for which a read of a busy wallet is in flight.
const busyLatency = 100 * time.Millisecond

// BusyWallets returns the item of one balance for each of the first tenants. From now on, their
// reads take so long that debits overtake them.
func (o *Origin) BusyWallets(tenants int) (items []int) {
	for t := range tenants {
		tenant := Tenant(t)
		items = append(items, o.byName[tenant+"/"+balances+"/"+key(0)])
		o.busyPaths.Store(fmt.Sprintf("/api/tenants/%s/users/%s/credits", tenant, key(0)), true)
		o.busyPaths.Store(fmt.Sprintf("/api/tenants/%s/%s/%s", tenant, balances, key(0)), true)
	}
	return items
}
