// The shop in Go. Its argument is "web" or "worker"; ../README.md describes the rest.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/values"
)

type shop struct {
	client *switchyard.Client
	db     *pgxpool.Pool
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: shop web|worker")
	}
	if err := run(os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func run(role string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	client, err := dial()
	if err != nil {
		return err
	}
	defer client.Close()
	db, err := pgxpool.New(ctx, os.Getenv("DATABASE_URL"))
	if err != nil {
		return err
	}
	defer db.Close()

	s := &shop{client: client, db: db}
	switch role {
	case "web":
		return s.serve(ctx, "127.0.0.1:"+os.Getenv("PORT"))
	case "worker":
		return s.work(ctx)
	}
	return fmt.Errorf("unknown role %q; use web or worker", role)
}

func dial() (*switchyard.Client, error) {
	codecs, err := valueCodecs()
	if err != nil {
		return nil, err
	}
	options := []switchyard.DialOption{switchyard.WithValueCodecs(codecs...)}
	// These files can be replaced while the shop runs. With switchyard dev there are none.
	if ca := os.Getenv("SWITCHYARD_CA"); ca != "" {
		options = append(options, switchyard.WithTLSFiles(switchyard.TLSFiles{CA: ca}))
	}
	if file := os.Getenv("SWITCHYARD_API_KEY_FILE"); file != "" {
		options = append(options, switchyard.WithAPIKeyFile(file))
	} else if key := os.Getenv("SWITCHYARD_API_KEY"); key != "" {
		options = append(options, switchyard.WithAPIKey(key))
	}
	return switchyard.Dial(os.Getenv("SWITCHYARD_ADDRESS"), options...)
}

// valueCodecs encrypts if there is a key file.
func valueCodecs() ([]switchyard.ValueCodec, error) {
	file := os.Getenv("SWITCHYARD_VALUE_KEYS_FILE")
	if file == "" {
		return nil, nil
	}
	keys, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	encryption, err := values.Encryption(string(keys), values.EncryptionOptions{RefusePlain: true})
	return []switchyard.ValueCodec{encryption}, err
}
