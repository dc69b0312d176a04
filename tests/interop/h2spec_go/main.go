// Runs h2spec against a port of 127.0.0.1. Arguments: the port, and "tls" or "plain".
package main

import (
	"log"
	"os"
	"strconv"
	"time"

	"github.com/summerwind/h2spec"
	"github.com/summerwind/h2spec/config"
)

func main() {
	port, err := strconv.Atoi(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	_, err = h2spec.Run(&config.Config{
		Host: "127.0.0.1", Port: port, Path: "/", TLS: os.Args[2] == "tls", Insecure: true,
		Timeout: 10 * time.Second, MaxHeaderLen: 4000,
	})
	if err != nil {
		log.Fatal(err)
	}
}
