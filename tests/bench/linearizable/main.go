// Command linearizable checks one history of `holdfast-faults durability` with Porcupine.
//
// It prints Ok, Illegal or Unknown (timed out). For an illegal history it also writes Porcupine's
// visualization to HISTORY.html. Each key is an append-only list of unique values.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

const timeout = 30 * time.Second

// A list holds the operations on one key, and its content after all clients have stopped.
type list struct {
	Operations []operation
	Final      []string
}

type operation struct {
	Client       int
	Server       string
	Call, Return int64
	// "append", "unknown" (an append without a reply), "last" or "all" (reads).
	Kind  string
	Value string
	// The length of the list after an append.
	Length int
}

type state struct {
	length    int
	last, all string
}

var model = porcupine.Model{
	Init: func() any { return state{} },
	Step: func(before, input, _ any) (bool, any) {
		s, op := before.(state), input.(operation)
		switch op.Kind {
		case "last":
			return op.Value == s.last, s
		case "all":
			return op.Value == strings.TrimSpace(s.all), s
		default:
			return op.Length == s.length+1, state{s.length + 1, op.Value, s.all + " " + op.Value}
		}
	},
	DescribeOperation: func(input, _ any) string {
		op := input.(operation)
		return fmt.Sprintf("%s %.20s (%d) at %s", op.Kind, op.Value, op.Length, op.Server)
	},
	DescribeState: func(s any) string {
		return fmt.Sprintf("length %d, last %s", s.(state).length, s.(state).last)
	},
}

// history ends with a read of the whole list. That read also resolves the unknown appends, each of
// which would otherwise double the search. Nothing removes values, so in any linearization such an
// append has its position in the final list, or comes after the final read and can be left out.
func (l list) history() (history []porcupine.Operation) {
	const end = math.MaxInt64 / 2
	final := operation{Kind: "all", Value: strings.Join(l.Final, " "), Call: end, Return: end + 1}
	for _, op := range append(l.Operations, final) {
		if op.Kind == "unknown" {
			op.Length, op.Return = slices.Index(l.Final, op.Value)+1, end
			if op.Length == 0 {
				continue
			}
		}
		history = append(history,
			porcupine.Operation{ClientId: op.Client, Input: op, Call: op.Call, Return: op.Return})
	}
	return history
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: linearizable HISTORY")
	}
	text, err := os.ReadFile(os.Args[1])
	must(err)
	var lists []list
	must(json.Unmarshal(text, &lists))
	for _, l := range lists {
		result, info := porcupine.CheckOperationsVerbose(model, l.history(), timeout)
		if result == porcupine.Illegal {
			must(porcupine.VisualizePath(model, info, os.Args[1]+".html"))
		}
		if result != porcupine.Ok {
			fmt.Println(result)
			return
		}
	}
	fmt.Println(porcupine.Ok)
}
