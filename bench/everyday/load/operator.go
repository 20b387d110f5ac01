package main

import (
	"fmt"
	"log"
	"os"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"
)

// issue makes an operator, an account with JetStream, and a user with permissions.
func issue(credentials string) {
	operatorKey := must(nkeys.CreateOperator(nkeys.AlgEd25519))
	accountKey := must(nkeys.CreateAccount(nkeys.AlgEd25519))
	userKey := must(nkeys.CreateUser(nkeys.AlgEd25519))
	system := jwt.NewAccountClaims(must(must(nkeys.CreateAccount(nkeys.AlgEd25519)).PublicKey()))
	account := jwt.NewAccountClaims(must(accountKey.PublicKey()))
	account.Limits.JetStreamLimits = jwt.JetStreamLimits{MemoryStorage: -1, DiskStorage: -1, Streams: -1, Consumer: -1}

	user := jwt.NewUserClaims(must(userKey.PublicKey()))
	user.Pub.Allow.Add("echo", "_INBOX.>", "$JS.>", "$KV.B.>", "$O.O.>", "S.>")
	for i := range *clients {
		user.Pub.Allow.Add(fmt.Sprintf("S%d.>", i))
	}
	user.Pub.Deny.Add("$JS.API.STREAM.DELETE.*")
	user.Sub.Allow.Add("echo", "_INBOX.>")
	text := must(jwt.FormatUserConfig(must(user.Encode(accountKey)), must(userKey.Seed())))
	if err := os.WriteFile(credentials, text, 0o600); err != nil {
		log.Fatal(err)
	}
	fmt.Printf("operator: %q\nsystem_account: %q\nresolver: MEMORY\nresolver_preload { %s: %q, %s: %q }\n",
		must(jwt.NewOperatorClaims(must(operatorKey.PublicKey())).Encode(operatorKey)), system.Subject,
		system.Subject, must(system.Encode(operatorKey)), account.Subject, must(account.Encode(operatorKey)))
}
