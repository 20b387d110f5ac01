// Judges a history of key-value operations with Porcupine. checker.py describes the input.
// The output is "ok", "unknown", or "illegal" and the index of an operation that fits no order.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"maps"
	"math"
	"os"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

type operation struct {
	Kind, Key, Value, Expected, Outcome string
	Revision                            uint64
	Began, Ended                        int64
}

// A key's revision is only a lower bound after a write without an answer, until it is read.
type register struct {
	value    string
	revision uint64
	exact    bool
}

func write(before register, op operation) (bool, any) {
	if op.Outcome == "unknown" {
		return true, register{op.Value, before.revision + 1, false}
	}
	return op.Revision > before.revision, register{op.Value, op.Revision, true}
}

func step(state, input, _ any) (bool, any) {
	before, op := state.(register), input.(operation)
	switch {
	case op.Kind == "get":
		fits := op.Revision == before.revision || !before.exact && op.Revision > before.revision
		return op.Value == before.value && fits, register{op.Value, op.Revision, true}
	case op.Kind == "update" && op.Expected != before.value:
		return op.Outcome != "ok", before
	case op.Outcome == "refused":
		return false, before
	}
	return write(before, op)
}

// misfit returns the first operation to end among those that the longest legal order lacks.
func misfit(ops []porcupine.Operation, info porcupine.LinearizationInfo) operation {
	var longest []int
	for _, order := range info.PartialLinearizations()[0] {
		if len(order) > len(longest) {
			longest = order
		}
	}
	first := -1
	for index, op := range ops {
		if !slices.Contains(longest, index) && (first < 0 || op.Return < ops[first].Return) {
			first = index
		}
	}
	return ops[first].Input.(operation)
}

func main() {
	var history []operation
	if err := json.NewDecoder(os.Stdin).Decode(&history); err != nil {
		log.Fatal(err)
	}
	keys := map[string][]porcupine.Operation{}
	for _, op := range history {
		if op.Outcome == "unknown" {
			// it may take effect at any later time; after all others, that is the same as never
			op.Ended = math.MaxInt64
		}
		keys[op.Key] = append(keys[op.Key], porcupine.Operation{Input: op, Call: op.Began, Return: op.Ended})
	}
	model := porcupine.Model{Init: func() any { return register{exact: true} }, Step: step}
	verdict := "ok"
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		switch porcupine.CheckOperationsTimeout(model, keys[key], time.Minute) {
		case porcupine.Illegal:
			_, info := porcupine.CheckOperationsVerbose(model, keys[key], 0)
			fmt.Println("illegal", slices.Index(history, misfit(keys[key], info)))
			return
		case porcupine.Unknown:
			verdict = "unknown"
		}
	}
	fmt.Println(verdict)
}
