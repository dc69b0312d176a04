// Go Micro's gRPC client, server and transport, and grpc-go's client. Commands and results are lines of JSON.
package main

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"sync"
	"sync/atomic"

	"go-micro.dev/v5/client"
	grpcclient "go-micro.dev/v5/client/grpc"
	"go-micro.dev/v5/errors"
	"go-micro.dev/v5/metadata"
	"go-micro.dev/v5/registry"
	"go-micro.dev/v5/server"
	grpcserver "go-micro.dev/v5/server/grpc"
	grpctransport "go-micro.dev/v5/transport/grpc"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

type command struct {
	Seq                     int
	Do, Via, Endpoint, Type string
	Addresses, Inputs       []string
	KeepOpen                bool
}

type Text = wrapperspb.StringValue

type Greeter struct{}

func (Greeter) Hello(ctx context.Context, in *Text, out *Text) error {
	if in.Value == "nobody" {
		return errors.NotFound("greeter", "no such persön")
	}
	tenant, _ := metadata.Get(ctx, "x-tenant")
	out.Value = "Hello " + in.Value + " of " + tenant
	return nil
}

func (Greeter) Chat(_ context.Context, stream server.Stream) error {
	for text := new(Text); stream.Recv(text) == nil; {
		if err := stream.Send(text); err != nil {
			return err
		}
	}
	return nil
}

// Starts a server, and returns its record.
func serve(c command) (any, error) {
	records := registry.NewMemoryRegistry()
	options := []server.Option{server.Name("greeter"), server.Address("127.0.0.1:0"), server.Registry(records)}
	s := grpcserver.NewServer(options...)
	if c.Via == "transport" {
		s = server.NewRPCServer(append(options, server.Transport(grpctransport.NewTransport()))...)
	}
	if err := s.Handle(s.NewHandler(new(Greeter))); err != nil {
		return nil, err
	}
	if err := s.Start(); err != nil {
		return nil, err
	}
	return records.GetService("greeter")
}

var clients = map[string]client.Client{
	"grpc":      grpcclient.NewClient(client.Registry(registry.NewMemoryRegistry())),
	"transport": client.NewClient(client.Registry(registry.NewMemoryRegistry()), client.Transport(grpctransport.NewTransport())),
}

func call(c command) (any, error) {
	caller, out := clients[c.Via], new(Text)
	ctx := metadata.Set(context.Background(), "X-Tenant", "acme")
	request := caller.NewRequest("greeter", c.Endpoint, &Text{Value: c.Inputs[0]}, client.WithContentType(c.Type))
	err := caller.Call(ctx, request, out, client.WithAddress(c.Addresses...), client.WithRetries(0))
	return out.Value, err
}

func stream(c command) (any, error) {
	caller := clients["grpc"]
	request := caller.NewRequest("greeter", c.Endpoint, new(Text))
	s, err := caller.Stream(context.Background(), request, client.WithAddress(c.Addresses...))
	for i := 0; i < len(c.Inputs) && err == nil; i++ {
		err = s.Send(&Text{Value: c.Inputs[i]})
	}
	if err == nil && !c.KeepOpen {
		err = s.CloseSend()
	}
	var outputs []string
	for out := new(Text); err == nil; {
		if err = s.Recv(out); err == io.EOF {
			return outputs, nil
		}
		outputs = append(outputs, out.Value)
	}
	return nil, err
}

var halted atomic.Bool

// Calls all addresses in turn with grpc-go, without a retry policy, until "halt". Counts the outcomes.
func load(c command) (any, error) {
	nodes := manual.NewBuilderWithScheme("nodes")
	var state resolver.State
	for _, address := range c.Addresses {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: address})
	}
	nodes.InitialState(state)
	connection, err := grpc.NewClient("nodes:///greeter", grpc.WithResolvers(nodes),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig":[{"round_robin":{}}]}`))
	if err != nil {
		return nil, err
	}
	defer connection.Close()
	outcomes := map[string]int{}
	var lock sync.Mutex
	var callers sync.WaitGroup
	for range 32 {
		callers.Add(1)
		go func() {
			defer callers.Done()
			for n := 0; n < 100_000 && !halted.Load(); n++ {
				outcome := "ok"
				if err := connection.Invoke(context.Background(), "/greeter.Greeter/Hello", new(Text), new(Text)); err != nil {
					outcome = err.Error()
				}
				lock.Lock()
				outcomes[outcome]++
				lock.Unlock()
			}
		}()
	}
	callers.Wait()
	return outcomes, nil
}

func main() {
	halt := func(command) (any, error) { return halted.Swap(true), nil }
	commands := map[string]func(command) (any, error){"serve": serve, "call": call, "stream": stream, "load": load, "halt": halt}
	for input := json.NewDecoder(os.Stdin); ; {
		var c command
		if input.Decode(&c) != nil {
			return
		}
		go func() {
			output, err := commands[c.Do](c)
			json.NewEncoder(os.Stdout).Encode(map[string]any{"seq": c.Seq, "output": output, "error": errors.FromError(err)})
		}()
	}
}
