"""What more than one program of kubecarp needs: tools, and the formats that they exchange. It knows none of the programs."""
