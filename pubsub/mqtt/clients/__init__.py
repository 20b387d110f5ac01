"""The side of MQTT that runs where clients are connected."""
