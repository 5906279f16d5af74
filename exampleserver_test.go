package switchyard_test

import (
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"sync"
)

// exampleServers starts the process that runs the servers, and returns its input and output. Importing
// the server instead would add its dependencies to the go.sum of every program that uses this package.
var exampleServers = sync.OnceValues(func() (io.Writer, io.Reader) {
	cmd := exec.Command("go", "run", "./internal/test/sdk/exampleserver")
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		log.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		log.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		log.Fatal(err)
	}
	return in, out
})

// exampleServer returns the address of a new, empty server, which runs until the tests end.
func exampleServer() (address string) {
	in, out := exampleServers()
	fmt.Fprintln(in)
	if _, err := fmt.Fscanln(out, &address); err != nil {
		log.Fatal("cannot start a server for the example: ", err)
	}
	return address
}
