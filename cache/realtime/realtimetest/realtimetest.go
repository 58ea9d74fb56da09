// Package realtimetest is internal to Tenantry. It makes the times of a machine that has slept.
// They need a monotonic reading, so they do not work inside of testing/synctest.
package realtimetest

import (
	"reflect"
	"time"
)

// BeforeSleep returns t as it would be if the machine had slept for d since then: its wall clock
// is earlier, and its monotonic clock is the same. A negative d stands for a clock that was set
// back.
func BeforeSleep(t time.Time, d time.Duration) time.Time {
	earlier := t.Add(-d)
	// No function of package time moves only one of the two readings.
	monotonic := reflect.ValueOf(&earlier).Elem().FieldByName("ext")
	*(*int64)(monotonic.Addr().UnsafePointer()) += int64(d)
	if earlier.Sub(t) != 0 || t.UnixNano()-earlier.UnixNano() != int64(d) {
		panic("realtimetest: the time has no monotonic reading")
	}
	return earlier
}
