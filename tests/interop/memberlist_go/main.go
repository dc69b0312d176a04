// Members of a hashicorp/memberlist ring, for tests of the gossip registry. It prints what the first one sees, and
// leaves the ring when its standard input ends.
package main

import (
	"encoding/base64"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"time"

	"github.com/hashicorp/memberlist"
)

type printer struct{}

func (printer) NotifyJoin(node *memberlist.Node)  { fmt.Printf("joined %s %x\n", node.Name, node.Meta) }
func (printer) NotifyLeave(node *memberlist.Node) { fmt.Println("gone", node.Name) }
func (printer) NotifyUpdate(node *memberlist.Node) {
	fmt.Printf("updated %s %x\n", node.Name, node.Meta)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	name := flag.String("name", "go", "prefix of the members' names")
	join := flag.String("join", "", "host:port of a member")
	key := flag.String("key", "", "key in base64")
	label := flag.String("label", "", "label of the ring")
	count := flag.Int("count", 1, "number of members")
	flag.Parse()

	var members []*memberlist.Memberlist
	for i := range *count {
		config := memberlist.DefaultLANConfig()
		config.Name = fmt.Sprintf("%s-%d", *name, i)
		config.BindAddr, config.BindPort = "127.0.0.1", 0
		config.SecretKey = must(base64.StdEncoding.DecodeString(*key))
		config.Label = *label
		if i == 0 {
			config.Events = printer{}
		}
		member := must(memberlist.Create(config))
		if *join == "" {
			*join = member.LocalNode().Address()
		} else {
			must(member.Join([]string{*join}))
		}
		members = append(members, member)
	}
	fmt.Println("ready", members[0].LocalNode().Address())

	must(io.Copy(io.Discard, os.Stdin))
	for _, member := range members {
		must(0, member.Leave(10*time.Second))
	}
	// Leave returns before its last packet is sent.
	time.Sleep(100 * time.Millisecond)
}
