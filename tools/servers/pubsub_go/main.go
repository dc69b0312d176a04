// Serves the API of Google Cloud Pub/Sub from memory, with the fake that Google publishes for tests.
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"sync"
	"time"

	pb "cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"cloud.google.com/go/pubsub/v2/pstest"
	"google.golang.org/grpc"
)

// subscriber differs from pstest in two points, in which it follows Google's documentation: attempts are counted for each
// subscription, not over all of a topic, and a pull that waits returns when a message arrives, not after half a second.
type subscriber struct {
	*pstest.GServer
	mutex    sync.Mutex
	attempts map[[2]string]int32
}

func (s *subscriber) Pull(ctx context.Context, request *pb.PullRequest) (*pb.PullResponse, error) {
	now := &pb.PullRequest{Subscription: request.Subscription, MaxMessages: request.MaxMessages, ReturnImmediately: true}
	for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
		response, err := s.GServer.Pull(ctx, now)
		if err != nil {
			return nil, err
		}
		if len(response.ReceivedMessages) > 0 || request.ReturnImmediately {
			return s.count(request.Subscription, response), nil
		}
	}
	return nil, ctx.Err()
}

func (s *subscriber) count(subscription string, response *pb.PullResponse) *pb.PullResponse {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	for i, received := range response.ReceivedMessages {
		if received.DeliveryAttempt > 0 {
			key := [2]string{subscription, received.AckId}
			s.attempts[key]++
			response.ReceivedMessages[i] = &pb.ReceivedMessage{
				AckId: received.AckId, Message: received.Message, DeliveryAttempt: s.attempts[key],
			}
		}
	}
	return response
}

func main() {
	listener, err := net.Listen("tcp", os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	fake := &pstest.NewServerWithAddress("127.0.0.1:0").GServer
	server := grpc.NewServer(grpc.MaxRecvMsgSize(10_000_000))
	pb.RegisterPublisherServer(server, fake)
	pb.RegisterSubscriberServer(server, &subscriber{GServer: fake, attempts: map[[2]string]int32{}})
	fmt.Println("ready")
	log.Fatal(server.Serve(listener))
}
