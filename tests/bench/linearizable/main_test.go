// The model must reject each anomaly that durable mode rules out, and accept unknown outcomes.
package main

import (
	"strings"
	"testing"

	"github.com/anishathalye/porcupine"
)

func TestAnomaliesAreRejected(t *testing.T) {
	type ops = []operation
	write := operation{Kind: "append", Value: "a", Length: 1}
	unknown := operation{Kind: "unknown", Value: "b"}
	read := func(value string) operation { return operation{Kind: "last", Value: value} }
	for name, c := range map[string]struct {
		sequence ops
		final    string
		legal    bool
	}{
		"plain":                      {ops{read(""), write, read("a")}, "a", true},
		"unknown, never executed":    {ops{unknown, write}, "a", true},
		"unknown, executed late":     {ops{unknown, write, read("a"), read("b")}, "a b", true},
		"unknown, read before sent":  {ops{read("b"), unknown}, "b", false},
		"lost write":                 {ops{write}, "", false},
		"stale read":                 {ops{write, read("")}, "a", false},
		"read of a vanished write":   {ops{unknown, read("b")}, "", false},
		"write executed twice":       {ops{unknown}, "b b", false},
		"refused write was executed": {ops{write}, "a c", false},
	} {
		for i := range c.sequence {
			c.sequence[i].Call, c.sequence[i].Return = int64(2*i), int64(2*i+1)
		}
		history := list{c.sequence, strings.Fields(c.final)}.history()
		if porcupine.CheckOperations(model, history) != c.legal {
			t.Errorf("%s: want linearizable = %v", name, c.legal)
		}
	}
}
