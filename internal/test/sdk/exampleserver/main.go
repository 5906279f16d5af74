package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"

	"github.com/switchyard-dev/switchyard/server"
)

func main() {
	config := server.DefaultConfig()
	config.Listen, config.Memory = "127.0.0.1:0", true
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		node, err := server.New(config, nil)
		if err != nil {
			log.Fatal(err)
		}
		go func() { log.Fatal(node.Run(context.Background())) }()
		fmt.Println(node.Addr())
	}
}
