package depend

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/derive"
	"github.com/tenantry/tenantry/cmd/tenantry/internal/postgres/sqltext"
)

// clocks returns the uses of the clock by the query, its views, and its functions. In a function,
// and in a query that is unclear, a name stands for each column that it may mean.
func (a *Analysis) clocks(ctx context.Context) ([]derive.Clock, error) {
	sql := a.kind.Query()
	own := &object{SQL: sql, words: sqltext.Names(sql)}
	named := own.reach(a.objects)
	var searched []*object
	if a.unclear != nil {
		searched = slices.Clone(named)
	}
	for _, o := range a.objects {
		isCalled := slices.ContainsFunc(a.Calls, func(c derive.Call) bool { return c.Name == o.Name })
		isNamed := slices.Contains(named, o) // or else an operator or a cast calls it
		if o.Type == typeFunction && (isCalled || !isNamed) {
			searched = append(searched, o.reach(a.objects)...)
		}
	}
	all := slices.Clone(a.Clocks)
	for i, o := range searched {
		if slices.Contains(searched[:i], o) {
			continue
		}
		for _, use := range sqltext.ClockUses(o.SQL) {
			sources, err := a.byName(ctx, o, use, searched)
			if err != nil {
				return nil, err
			}
			inside := strings.TrimSpace(o.Type + " " + o.Name)
			all = append(all, derive.Clock{ClockUse: use, Sources: sources, Inside: inside})
		}
	}
	return slices.DeleteFunc(all, func(c derive.Clock) bool { return a.isMereText(ctx, c) }), nil
}

// isMereText reports whether a constant such as 'today' is no time in the query. For a time, the
// server refuses another word in its place.
func (a *Analysis) isMereText(ctx context.Context, c derive.Clock) bool {
	if c.Inside != "" || !c.IsConstant() {
		return false
	}
	sql := a.kind.Query()
	before, after := sql[:c.Start], sql[c.Start+len(c.Clock):]
	if strings.HasPrefix(after, "::") {
		return false
	}
	err := postgres.Validate(ctx, a.conn, before+"'word'"+after)
	return postgres.State(err) != "22007" // invalid_datetime_format
}

// byName returns each column that a comparison in an object's SQL may mean.
func (a *Analysis) byName(ctx context.Context, o *object, use sqltext.ClockUse,
	searched []*object) (all []derive.Source, err error) {
	if o.Type == typeFunction && (o.SetsZone || use.IsConstant()) { // a session may keep the constant
		return nil, nil
	}
	for _, operand := range use.Operands {
		sources, err := a.meanings(ctx, o, operand.Name, searched)
		if len(sources) == 0 {
			return nil, err
		}
		for _, s := range sources {
			s.Conversion = s.Then(operand.Conversion)
			all = append(all, s)
		}
	}
	return all, nil
}

// meanings returns each column that a name in an object's SQL may mean. It returns none if the name
// may mean something else.
func (a *Analysis) meanings(ctx context.Context, o *object, name []string,
	searched []*object) (all []derive.Source, err error) {
	column := name[len(name)-1]
	if o.Type == typeFunction {
		position := slices.Index(o.Members, column) + 1
		_, _ = fmt.Sscanf(column, "$%d", &position) // unless it has a name
		if position > 0 && (len(name) == 1 || name[0] == o.Name) {
			all = a.arguments(o.Name, position-1)
			isCaller := func(by *object) bool { return by != o && by.names(o.Name) }
			if len(all) == 0 || slices.ContainsFunc(searched, isCaller) {
				return nil, nil
			}
		}
	}
	for _, from := range o.reach(a.objects) {
		isResult := from != o && slices.Contains(from.Results, column)
		if isResult || sqltext.MayDefine(from.SQL, column) {
			return nil, nil
		}
		if from.Type == typeTable && slices.Contains(from.Members, column) {
			relation, err := a.Find(ctx, from.Schema, from.Name)
			if err != nil {
				return nil, err
			}
			all = append(all, derive.Source{Relation: &relation.Relation, Column: column})
		}
	}
	return all, nil
}

// arguments returns the columns that the query passes to a function at a position. It returns none
// if any call passes something else.
func (a *Analysis) arguments(name string, position int) (all []derive.Source) {
	for _, call := range a.Calls {
		if call.Name != name {
			continue
		}
		if position >= len(call.Arguments) || call.Arguments[position] == nil {
			return nil
		}
		all = append(all, call.Arguments[position]...)
	}
	return all
}
