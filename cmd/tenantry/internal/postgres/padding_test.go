package postgres_test

import "testing"

func TestValuesLoseThePaddingOfChar(t *testing.T) {
	t.Parallel()
	h := newHost(t, `create domain code as char(8); create domain subcode as code;
		create domain codes as char(8)[];
		create table padded (org char(4), id char(4), plain char(8), list char(8)[], code subcode,
			of_codes code[], codes codes, missing char(2), free text, tags varchar(8)[]);
		insert into padded values ('1', '3', 'active', array[[' a"b', null], ['<\', '']], 'a b',
			'{x.y}', '{z}', null, 'kept ', '{"kept "}');
		grant select on padded to node`)
	for column, want := range map[string]string{
		"plain": `"active"`, "list": `[[" a\"b",null],["<\\",""]]`, "code": `"a b"`,
		"of_codes": `["x.y"]`, "codes": `["z"]`, "array[plain]": `["active"]`, "missing": "null",
		"coalesce(missing, plain)": `"active"`, "free": `"kept "`, "tags": `["kept "]`,
	} {
		r := h.reader("select org as tenant, id as key, plain as p, "+column+" as v from padded", "")
		want = `{"p":"active","v":` + want + "}"
		h.expect(r, "1", "3", want)
		h.expect(r, "1", "", "…"+want+"…")
	}
}

func TestPaddingFollowsAMigration(t *testing.T) {
	t.Parallel()
	h := newHost(t, `create table states as select 1 as tenant, 3 as key, 'on ' as status;
		grant select on states to node`)
	r := h.reader("table states", "")
	h.expect(r, "1", "3", `{"status":"on "}`)
	h.Exec("alter table states alter status type char(8)")
	h.DB.ForgetCatalog()
	h.expect(r, "1", "3", `{"status":"on"}`)
}
