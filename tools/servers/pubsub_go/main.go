// Serves the API of Google Cloud Pub/Sub from memory, with the fake that Google publishes for tests.
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	pb "cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"cloud.google.com/go/pubsub/v2/pstest"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"
)

// subscriber differs from pstest in three points, in which it follows Google's documentation: attempts are counted for
// each subscription, not over all of a topic; a pull that waits returns when a message arrives, not after half a second;
// and an acknowledgement may succeed after its deadline, as it always does here.
type subscriber struct {
	*pstest.GServer
	mutex sync.Mutex
	// latest has the last counted delivery of each message, by the subscription and the id of the message.
	latest map[[2]string]delivery
}

type delivery struct {
	ackID   string
	attempt int32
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
			key := [2]string{subscription, received.Message.MessageId}
			s.latest[key] = delivery{ackID: received.AckId, attempt: s.latest[key].attempt + 1}
			response.ReceivedMessages[i] = &pb.ReceivedMessage{
				AckId: received.AckId, Message: received.Message, DeliveryAttempt: s.latest[key].attempt,
			}
		}
	}
	return response
}

func (s *subscriber) Acknowledge(ctx context.Context, request *pb.AcknowledgeRequest) (*emptypb.Empty, error) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	for i, ackID := range request.AckIds {
		// pstest names a delivery MESSAGE:NUMBER, and ignores all deliveries of a message but the last.
		messageID, _, _ := strings.Cut(ackID, ":")
		if last, ok := s.latest[[2]string{request.Subscription, messageID}]; ok {
			request.AckIds[i] = last.ackID
		}
	}
	return s.GServer.Acknowledge(ctx, request)
}

func main() {
	listener, err := net.Listen("tcp", os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	fake := &pstest.NewServerWithAddress("127.0.0.1:0").GServer
	server := grpc.NewServer(grpc.MaxRecvMsgSize(10_000_000))
	pb.RegisterPublisherServer(server, fake)
	pb.RegisterSubscriberServer(server, &subscriber{GServer: fake, latest: map[[2]string]delivery{}})
	fmt.Println("ready")
	log.Fatal(server.Serve(listener))
}
