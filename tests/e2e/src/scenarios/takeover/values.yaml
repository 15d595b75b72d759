port: 4222
publishNotReadyAddresses: true
greeting: first
