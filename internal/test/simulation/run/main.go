// Command run simulates one seed. It prints the timeline, and writes the result to a file. The search builds it with the patched
// runtime and starts it once for each seed, because pools and other package variables would carry over from one run to the next.
package main

import (
	"encoding/json"
	"flag"
	"log"
	"os"
	"runtime/pprof"

	"github.com/switchyard-dev/switchyard/internal/test/simulation/plan"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/process"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/verdict"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/world"
)

func main() {
	seed := flag.Uint64("seed", 1, "the seed")
	skip := flag.Uint64("skip", 0, "a bit for each fault that is left out")
	result := flag.String("result", os.DevNull, "the file for the result")
	profile := flag.String("cpuprofile", "", "the file for a CPU profile")
	stacks := flag.String("stacks", "", "the file for the stacks of all goroutines at the end")
	flag.Parse()
	check(limitMemory())
	if *profile != "" {
		check(pprof.StartCPUProfile(create(*profile)))
	}
	finished := make(chan verdict.Result)
	done := func(r verdict.Result) {
		// This wait is outside of virtual time, which therefore stands still.
		finished <- r
		<-finished
	}
	go process.Run(*seed, func() { world.Run(world.Options{Plan: plan.Draw(*seed), Skip: *skip, Timeline: os.Stdout, Done: done}) })
	check(json.NewEncoder(create(*result)).Encode(<-finished))
	if *stacks != "" {
		check(pprof.Lookup("goroutine").WriteTo(create(*stacks), 1))
	}
	pprof.StopCPUProfile()
}

func create(name string) *os.File {
	f, err := os.Create(name)
	check(err)
	return f
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
