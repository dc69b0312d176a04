// Makes the call of Kubernetes' gRPC probe: probe ADDRESS SERVICE. With a further argument, calls that method, and prints the
// details of its error. This module also pins grpcurl.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	_ "google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	health "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
	_ "google.golang.org/protobuf/types/known/structpb"
)

// Prints a line for each detail: its JSON, or why it cannot be parsed.
func printDetails(err error) {
	for _, detail := range status.Convert(err).Details() {
		if message, ok := detail.(proto.Message); ok {
			json, _ := protojson.Marshal(message)
			fmt.Println(string(json))
		} else {
			fmt.Println(detail)
		}
	}
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	connection, err := grpc.DialContext(ctx, os.Args[1], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	if len(os.Args) > 3 {
		printDetails(connection.Invoke(ctx, os.Args[3], new(emptypb.Empty), new(emptypb.Empty)))
		return
	}
	response, err := health.NewHealthClient(connection).Check(ctx, &health.HealthCheckRequest{Service: os.Args[2]})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(response.Status)
}
