package postgres_test

import (
	"testing"
	"time"
)

func TestZoneOfReads(t *testing.T) {
	h := newHost(t, `create domain moment as timestamp(3);
		alter table members add zoned timestamptz, add "Plain" timestamp, add wrapped moment;
		alter role node set timezone = 'Asia/Tokyo'`)
	const query = "select org as tenant, id as key, current_setting('timezone') as zone from members"
	for _, tt := range [][2]string{
		{`members: {times: [zoned, '"Plain"']}`, "UTC"},
		{"public.members: {times: [wrapped]}", "UTC"},
		{"members: {times: [zoned]}", "Asia/Tokyo"},
		{"members: {}", "Asia/Tokyo"},
	} {
		r := newReader(t, h.d, parseKind(t, query, tt[0], ""), time.Minute)
		h.expect(r, "1", "3", `{"zone":"`+tt[1]+`"}`)
	}
}
