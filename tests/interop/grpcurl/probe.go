// Makes the call of Kubernetes' gRPC probe: probe ADDRESS SERVICE. This module also pins grpcurl.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	health "google.golang.org/grpc/health/grpc_health_v1"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	connection, err := grpc.DialContext(ctx, os.Args[1], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	response, err := health.NewHealthClient(connection).Check(ctx, &health.HealthCheckRequest{Service: os.Args[2]})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(response.Status)
}
