"""The side of MQTT that runs where its streams are: sessions and retained messages."""
