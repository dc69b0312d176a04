// Reads histories of a store as JSON, and prints Porcupine's verdict on each: Ok, Illegal, or Unknown after a minute.
//
// A history is about three keys. Every write has a value of its own, so a value stands for its revision; 0 is no entry.
package main

import (
	"encoding/json"
	"log"
	"math"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

type state [3]int

// An operation is a commit. A read is one that only expects what it has found.
type operation struct {
	Call, Return int64
	Expects      map[int]int
	Writes       map[int]int
	// "ok", "conflict" or "unknown".
	Outcome string
}

func step(before, input, _ any) (bool, any) {
	values, op := before.(state), input.(operation)
	for key, value := range op.Expects {
		if values[key] != value {
			return op.Outcome != "ok", before
		}
	}
	for key, value := range op.Writes {
		values[key] = value
	}
	return op.Outcome != "conflict", values
}

func main() {
	var histories [][]operation
	if err := json.NewDecoder(os.Stdin).Decode(&histories); err != nil {
		log.Fatal(err)
	}
	model := porcupine.Model{Init: func() any { return state{} }, Step: step}
	verdicts := []porcupine.CheckResult{}
	for _, history := range histories {
		var operations []porcupine.Operation
		for _, op := range history {
			// It may happen at any later time. After all others, that is as good as never.
			if op.Outcome == "unknown" {
				op.Return = math.MaxInt64
			}
			operations = append(operations, porcupine.Operation{Input: op, Call: op.Call, Return: op.Return})
		}
		verdicts = append(verdicts, porcupine.CheckOperationsTimeout(model, operations, time.Minute))
	}
	if err := json.NewEncoder(os.Stdout).Encode(verdicts); err != nil {
		log.Fatal(err)
	}
}
